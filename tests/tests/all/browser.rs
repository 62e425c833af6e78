//! Headless Chromium, driven through `chromedriver` by the WebDriver protocol.

use std::io::{BufRead as _, BufReader, ErrorKind};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use base64::Engine as _;
use quorate_tests::process::wait_until_async;
use serde_json::{Value, json};

use crate::groups::PATIENCE;

/// Chromium resolves no name, so it reaches nothing but the addresses that a test gives it.
const FLAGS: [&str; 7] = [
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--window-size=1360,1150",
];

const STARTS_MAX: usize = 10;

/// A browser with one tab. Dropping it ends its processes.
pub struct Browser {
    driver: Child,
    http: reqwest::Client,
    /// The URL of the WebDriver session.
    session: String,
    _home: tempfile::TempDir,
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The driver leads a process group, to which the browser belongs.
        let _ = Command::new("sh").arg("-c").arg(format!("kill -9 -{}", self.driver.id())).status();
        let _ = self.driver.wait();
    }
}

/// Starts the driver, and reads its port.
fn start_driver(home: &Path) -> std::io::Result<(Child, String)> {
    // The driver takes a free port of IPv6, and ends if that port of IPv4 is in use.
    for _ in 0..STARTS_MAX {
        let mut command = Command::new("chromedriver");
        command.arg("--port=0").env("TMPDIR", home).env("HOME", home);
        let mut driver = command.process_group(0).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(driver.stdout.as_mut().expect("it is piped")).lines();
        let port = lines.find_map(|line| {
            Some(line.ok()?.split_once("successfully on port ")?.1.replace('.', ""))
        });
        match port {
            Some(port) => return Ok((driver, port)),
            None => driver.wait()?,
        };
    }
    Err(std::io::Error::other("the driver ends before it names its port"))
}

impl Browser {
    /// Starts a browser. Outside CI it prints a message and returns `None` if none is installed.
    pub async fn start() -> Option<Self> {
        let home = tempfile::tempdir().expect("a folder");
        let (driver, port) = match start_driver(home.path()) {
            Err(error)
                if error.kind() == ErrorKind::NotFound && std::env::var_os("CI").is_none() =>
            {
                eprintln!("skipped: chromedriver is missing, so the console is not opened");
                return None;
            }
            started => started.expect("chromedriver (Debian: apt-get install chromium-driver)"),
        };
        let session = format!("http://127.0.0.1:{port}/session");
        let http = reqwest::Client::builder().no_proxy().build().expect("a client");
        let mut browser = Self { driver, http, session, _home: home };
        let wanted =
            json!({ "acceptInsecureCerts": true, "goog:chromeOptions": { "args": FLAGS } });
        let created = browser.post("", json!({ "capabilities": { "alwaysMatch": wanted } })).await;
        let id = created["sessionId"].as_str().unwrap_or_else(|| panic!("{created}"));
        browser.session = format!("{}/{id}", browser.session);
        Some(browser)
    }

    async fn send(request: reqwest::RequestBuilder) -> Value {
        let answer =
            request.send().await.expect("the driver answers").text().await.expect("a body");
        serde_json::from_str::<Value>(&answer).expect("JSON")["value"].take()
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        Self::send(self.http.post(format!("{}{path}", self.session)).body(body.to_string())).await
    }

    /// Loads a page.
    pub async fn open(&self, url: &str) {
        assert_eq!(self.post("/url", json!({ "url": url })).await, Value::Null);
    }

    /// The value of a JavaScript expression.
    pub async fn evaluate(&self, expression: &str) -> Value {
        self.post("/execute/sync", json!({ "script": format!("return {expression}"), "args": [] }))
            .await
    }

    /// Waits for the element at an XPath, and sends it a command until that succeeds.
    async fn with_element(&self, path: &str, command: &str, body: Value) {
        wait_until_async(path, PATIENCE, async || {
            let found = self.post("/element", json!({ "using": "xpath", "value": path })).await;
            let Some(id) = found["element-6066-11e4-a52e-4f735466cecf"].as_str() else {
                return false;
            };
            command.is_empty()
                || self.post(&format!("/element/{id}/{command}"), body.clone()).await.is_null()
        })
        .await;
    }

    /// Waits until the page has the element at an XPath.
    pub async fn see(&self, path: &str) {
        self.with_element(path, "", Value::Null).await;
    }

    /// Clicks the element at an XPath.
    pub async fn click(&self, path: &str) {
        self.with_element(path, "click", json!({})).await;
    }

    /// Replaces the text of an input.
    pub async fn fill(&self, name: &str, text: &str) {
        let path = format!("//input[@name='{name}']");
        self.with_element(&path, "clear", json!({})).await;
        self.with_element(&path, "value", json!({ "text": text })).await;
    }

    /// The errors of scripts and the violations of the content policy.
    pub async fn errors(&self) -> Vec<Value> {
        let log = self.post("/se/log", json!({ "type": "browser" })).await;
        let is_error = |entry: &&Value| entry["level"] == "SEVERE" && entry["source"] != "network";
        log.as_array().expect("a log").iter().filter(is_error).cloned().collect()
    }

    /// Saves a picture of the page, if `QUORATE_SCREENSHOTS` names a folder.
    pub async fn screenshot(&self, name: &str) {
        let Ok(folder) = std::env::var("QUORATE_SCREENSHOTS") else { return };
        let picture = Self::send(self.http.get(format!("{}/screenshot", self.session))).await;
        let picture = base64::prelude::BASE64_STANDARD.decode(picture.as_str().expect("a picture"));
        std::fs::write(format!("{folder}/{name}.png"), picture.expect("base64")).expect("written");
    }
}
