"""Wagtail, a content management system: a new site, as its own command makes it, with Django's pool"""

import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checks import DATABASE, HOST, PORT, USER, check, equal, run_plainly

folder = tempfile.TemporaryDirectory()
site = Path(folder.name)
command = Path(sys.executable).with_name("wagtail")
subprocess.run([command, "start", "site_of_mine", site], check=True, stdout=subprocess.DEVNULL)
(site / "site_of_mine" / "settings" / "local.py").write_text(
    f"DATABASES = {{'default': {{'ENGINE': 'django.db.backends.postgresql', 'HOST': {HOST!r}, "
    f"'PORT': {PORT}, 'USER': {USER!r}, 'NAME': {DATABASE!r}, "
    "'OPTIONS': {'pool': {'min_size': 1, 'max_size': 4, 'timeout': 120}}}}\n"
    "ALLOWED_HOSTS = ['*']\n"
)
sys.path.insert(0, folder.name)
os.environ["DJANGO_SETTINGS_MODULE"] = "site_of_mine.settings.dev"

import django  # noqa: E402

django.setup()

from django.contrib.auth.models import User  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.db import connection, transaction  # noqa: E402
from django.test import Client  # noqa: E402


@check
def all_its_migrations(_):
    call_command("migrate", verbosity=0)
    call_command("check")


@check
def the_main_page(_):
    page = Client().get("/")
    equal(page.status_code, 200)
    assert b"Wagtail" in page.content


@check
def a_page_that_an_editor_writes(_):
    from home.models import HomePage

    User.objects.create_superuser("editor", "editor@example.com", "secret")
    client = Client()
    equal(client.login(username="editor", password="secret"), True)
    home = HomePage.objects.get()
    new = home.add_child(instance=HomePage(title="Breaking news", slug="news"))
    new.save_revision(user=User.objects.get()).publish()
    for page in ("/news/", "/search/?query=news", "/admin/", f"/admin/pages/{home.pk}/",
                 f"/admin/pages/{new.pk}/edit/", "/admin/reports/site-history/"):
        equal((page, client.get(page).status_code), (page, 200))


@check
def editors_who_publish_at_once(_):
    from home.models import HomePage
    from wagtail.models import Page, PageLogEntry

    editors, edits = 6, 3
    home = HomePage.objects.get(slug="home")
    user = User.objects.get()

    def publish(editor):
        try:
            # The place of a page in the tree comes from its siblings, so their parent is locked.
            with transaction.atomic():
                parent = Page.objects.select_for_update().get(pk=home.pk)
                page = parent.add_child(instance=HomePage(title="Draft", slug=f"editor-{editor}"))
            for edit in range(edits):
                # Each request takes a connection from the pool.
                connection.close()
                with transaction.atomic():
                    page = HomePage.objects.get(pk=page.pk)
                    page.title = f"Column {editor}, edit {edit}"
                    page.save_revision(user=user).publish()
                assert page.title.encode() in Client().get(f"/editor-{editor}/").content
        finally:
            connection.close()

    with ThreadPoolExecutor(editors) as pool:
        list(pool.map(publish, range(editors)))
    pages = HomePage.objects.filter(slug__startswith="editor-").live().order_by("slug")
    equal([(page.title, page.revisions.count()) for page in pages],
          [(f"Column {editor}, edit {edits - 1}", edits) for editor in range(editors)])
    equal(PageLogEntry.objects.filter(page__in=pages, action="wagtail.publish").count(), editors * edits)
    equal(len(HomePage.objects.search("column")), editors)
    equal(Page.objects.get(pk=home.pk).numchild, editors + 1)
    equal([problem for problem in Page.find_problems() if problem], [])


run_plainly()
connection.close_pool()
folder.cleanup()
