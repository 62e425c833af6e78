# pg_partman's SQL, installed as on hosts that lack the extension
. ./checks.sh
shopt -s extglob

install() {
    ask 'CREATE SCHEMA partman'
    # Only CREATE EXTENSION may mark tables for dumps.
    sed -e 's/@extschema@/partman/g' -e '/pg_extension_config_dump/d' \
        "${PARTMAN:-/usr/share/postgresql/15/extension}"/pg_partman--+([0-9.]).sql |
        psql -Xq -v ON_ERROR_STOP=1
}
partitions() { ask "SELECT count(*) FROM partman.show_partitions('public.$1')"; }
by_day() {
    ask 'CREATE TABLE visits (at timestamptz NOT NULL, page text) PARTITION BY RANGE (at)'
    ask "SELECT partman.create_parent('public.visits', 'at', 'native', 'daily', p_premake := 2)"
    equal "$(partitions visits)" 5
    ask "INSERT INTO visits VALUES (now() + interval '1 day', '/')"
    ask 'CALL partman.run_maintenance_proc()'
    equal "$(partitions visits)" 6
}
by_id() {
    ask 'CREATE TABLE events (id bigint NOT NULL) PARTITION BY RANGE (id)'
    ask "SELECT partman.create_parent('public.events', 'id', 'native', '10')"
    ask 'INSERT INTO events SELECT generate_series(1, 45)'
    ask "UPDATE partman.part_config SET retention = '20', retention_keep_table = false
         WHERE parent_table = 'public.events'"
    ask "SELECT partman.run_maintenance('public.events')"
    equal "$(ask 'SELECT min(id) FROM events')" 20
}

check "its installation" install
check "partitions by day, and their maintenance" by_day
check "partitions by id, and their retention" by_id
