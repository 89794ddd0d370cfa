//! `stator restore --all` gives each table its last settings, and authenticates those that grant.

use std::fs;

use stator_backup::document;
use stator_test_support::process::serve;
use stator_test_support::receiver::{self, Reply};
use stator_tls::ClusterSecret;

use super::*;
use crate::backups::files;

const TABLE: &str = "arn:aws:dynamodb:us-east-1:000000000000:table/pay";
const KINESIS: &str = "arn:aws:kinesis:us-east-1:000000000000:stream";

/// Certificates, a store and a receiver that clusters of one node share.
struct Site {
    dir: TempDir,
    receiver: String,
}

struct Node<'a> {
    dir: &'a Path,
    running: Running,
}

impl Site {
    async fn new() -> Self {
        let dir = directory();
        run(dir.path(), "cert create").ok();
        let allow = json!({"Effect": "Allow", "Action": ["dynamodb:*"], "Resource": "*"});
        let policy = json!({"Version": "2012-10-17", "Statement": [allow]});
        fs::write(dir.path().join("owner.json"), policy.to_string()).expect("written");
        let policy = policy.to_string().replace(r#""dynamodb:*""#, r#""dynamodb:*","stator:*""#);
        fs::write(dir.path().join("admin.json"), policy).expect("written");
        let key = "[default]\naws_access_key_id=dummy\naws_secret_access_key=dummy\n";
        stator_test_support::secure::write_secret(&dir.path().join("aws"), key);
        let receiver = receiver::listen(([127, 0, 0, 1], 0).into(), |_| Reply::Success).await;
        Self { dir, receiver }
    }

    fn start(&self, name: &str) -> Node<'_> {
        self.start_with(name, &[])
    }

    fn start_with(&self, name: &str, more: &[String]) -> Node<'_> {
        let mut command = serve(self.dir.path(), name);
        command.args(more);
        command.args(["--certs-dir=certs", "--backup-store=store", "--request-timeout=60s"]);
        command.args(["--zone=a", "--labels=eu,ssd", "--trigger-credentials=aws"]);
        command.args(["--trigger-hosts=loopback", "--encrypted-disk"]);
        command.arg(format!("--kinesis-endpoint={}", self.receiver));
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        Node { dir: self.dir.path(), running: Running::start(command) }
    }

    /// Makes the folder of this `settings.json` look like one of version 0.1.3: it has no settings
    /// of tables, and its backups do not expect any.
    fn remove_table_settings(&self, object: &Path) {
        let read = |file: &Path| document::decode::<Value>(&fs::read(file).expect("read"));
        let write = |file: &Path, json: &Value| {
            fs::write(file, document::encode(json).expect("encoded")).expect("written");
        };
        for file in files(object.parent().expect("a folder")) {
            let Ok(mut json) = read(&file) else { continue };
            for definition in ["/table", "/about/table"] {
                if let Some(Value::Object(table)) = json.pointer_mut(definition) {
                    table.remove("has_saved_settings");
                    write(&file, &json);
                }
            }
        }
        let mut signed = read(object).expect("a document");
        let mut settings: Value = signed["settings"].as_str().expect("text").parse().expect("JSON");
        settings.as_object_mut().expect("an object").remove("table_settings");
        let settings = settings.to_string();
        let name = object.strip_prefix(self.dir.path().join("store")).expect("in the store");
        let secret = ClusterSecret::load(&self.dir.path().join("certs")).expect("a secret");
        signed["signature"] = secret.sign_object(&name.to_string_lossy(), &settings).into();
        signed["settings"] = settings.into();
        write(object, &signed);
    }
}

impl Node<'_> {
    fn run(&self, line: &str) -> CommandResult {
        run(self.dir, &format!("{line} --certs-dir certs --endpoints {}", self.running.endpoint()))
    }

    /// Runs commands that are separated by semicolons.
    fn run_all(&self, lines: &str) {
        lines.split(';').for_each(|line| drop(self.run(line).ok()));
    }

    fn key(&self, line: &str) -> AccessKey {
        key_in(&self.run(&format!("key {line} -o json")).json())
    }

    async fn call(&self, key: &AccessKey, operation: &str, body: Value) -> Value {
        let address = self.running.endpoint().replace("https://", "");
        let text = request(key, operation, &body, "close");
        body_of(&exchange(&dialer(&self.dir.join("certs"), false), &address, &text).await)
    }

    /// Changes the table `pay`.
    async fn change(&self, key: &AccessKey, operation: &str, mut body: Value) {
        body["TableName"] = "pay".into();
        let answer = self.call(key, operation, body).await;
        assert_eq!(exception(&answer), "", "{operation}: {answer}");
    }

    async fn stream(&self, key: &AccessKey) -> Value {
        let mut table = self.call(key, "DescribeTable", json!({"TableName": "pay"})).await;
        table["Table"]["LatestStreamArn"].take()
    }

    /// Each statement has an effect, the name of a key, and an action.
    async fn put_policy(&self, key: &AccessKey, resource: &Value, statements: &[[&str; 3]]) {
        let statement = |[effect, name, action]: &[&str; 3]| {
            let principal = json!({"AWS": format!("arn:aws:iam::000000000000:user/{name}")});
            let action = format!("dynamodb:{action}");
            json!({"Effect": effect, "Principal": principal, "Action": action, "Resource": "*"})
        };
        let all = Vec::from_iter(statements.iter().map(statement));
        let policy = json!({"Version": "2012-10-17", "Statement": all}).to_string();
        let put = json!({"ResourceArn": resource, "Policy": policy});
        let answer = self.call(key, "PutResourcePolicy", put).await;
        assert_eq!(exception(&answer), "", "{answer}");
    }

    async fn can_scan(&self, key: &AccessKey) -> bool {
        let answer = self.call(key, "Scan", json!({"TableName": "pay"})).await;
        assert!(["", "AccessDeniedException"].contains(&exception(&answer)), "{answer}");
        exception(&answer).is_empty()
    }

    /// Waits until the store has the table's settings with this text, and returns their file.
    async fn uploaded(&self, text: &str) -> PathBuf {
        let id = self.run("status -o json").json()["cluster_id"].take();
        let folder = self.dir.join("store/stator").join(id.as_str().expect("an id"));
        let read = || fs::read_to_string(folder.join("settings.json")).unwrap_or_default();
        until("the upload", async || read().contains("table_settings") && read().contains(text))
            .await;
        folder.join("settings.json")
    }

    /// Everything that describes the table `pay`, by the request that shows it.
    async fn descriptions(&self, key: &AccessKey) -> Vec<(String, Value)> {
        let (table, mut all) = (json!({"TableName": "pay"}), Vec::new());
        for (operation, body) in [
            ("DescribeTable", table.clone()),
            ("DescribeContributorInsights", table.clone()),
            ("DescribeKinesisStreamingDestination", table),
            ("ListTagsOfResource", json!({"ResourceArn": TABLE})),
            ("GetResourcePolicy", json!({"ResourceArn": TABLE})),
            ("GetResourcePolicy", json!({"ResourceArn": self.stream(key).await})),
        ] {
            let answer = self.call(key, operation, body).await;
            assert_eq!(exception(&answer), "", "{operation}: {answer}");
            all.push((operation.to_owned(), answer));
        }
        for line in [
            "table describe pay",
            "table placement pay",
            "table splits pay",
            "table splits pay --index by-n",
            "backup schedule pay",
            "trigger list pay",
        ] {
            all.push((line.to_owned(), self.run(&format!("{line} -o json")).json()));
        }
        all.iter_mut().for_each(|(_, json)| remove_identity(json));
        all
    }
}

/// Removes the ids, times and states in which a new table differs from its source. For example, the
/// first backup of a restored schedule changes the table's settings, which is an obstacle to splits.
fn remove_identity(json: &mut Value) {
    const NAMES: &str = "TableId CreationDateTime LatestStreamArn LatestStreamLabel RestoreSummary \
        ContributorInsightsRuleList DestinationStatusDescription id created created_ms last next \
        state paused lag_ms obstacle";
    match json {
        Value::Object(fields) => {
            fields.retain(|name, _| NAMES.split(' ').all(|it| it != name));
            fields.values_mut().for_each(remove_identity);
        }
        Value::Array(all) => all.iter_mut().for_each(remove_identity),
        _ => {}
    }
}

fn units(count: u32) -> Value {
    json!({"ReadCapacityUnits": count, "WriteCapacityUnits": count})
}

#[tokio::test(flavor = "multi_thread")]
async fn every_option_comes_back_in_its_last_state() {
    let site = Site::new().await;
    let (mut old, url) = (site.start("old"), &site.receiver);
    let admin = &old.key("create admin --policy admin.json");
    let eve = old.key("create eve --role monitor");
    old.run_all(&format!(
        "table create pay --key id:S --global-index by-n=n:N --global-index gone=g:N --partitions 1 \
         --stream KEYS_ONLY --label eu --copies 1 --wait; table tags pay --set team=a --set old=1; \
         table ttl pay --by ends; trigger create pay first --url {url}/first; \
         item put pay --item {{\"id\":\"a\"}}; backup schedule pay --every 3000d --keep 3000d"
    ));
    let kinesis = |name: &str| json!({"StreamArn": format!("{KINESIS}/{name}")});
    old.change(admin, "EnableKinesisStreamingDestination", kinesis("first")).await;
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "Scan"]]).await;
    old.put_policy(admin, &old.stream(admin).await, &[["Allow", "eve", "GetRecords"]]).await;
    assert!(old.can_scan(&eve).await);
    until("the scheduled backup", async || old.run("backup list pay").out.contains("available"))
        .await;
    old.run("backup create pay").ok();

    old.change(admin, "DisableKinesisStreamingDestination", kinesis("first")).await;
    old.run_all(&format!(
        "trigger delete pay first --yes; table update pay --stream off --wait; \
         table update pay --stream NEW_IMAGE --wait; table update pay --remove-index gone --wait; \
         table update pay --add-index by-m=m:S --wait; table update pay --deletion-protection true; \
         table update pay --copies 3; \
         table update pay --consistent-index by-n=true; table tags pay --set team=b --remove old; \
         table placement pay --label ssd --leader-zone a; table splits pay --automatic false; \
         table split pay --partitions 2 --wait; table splits pay --index by-n --automatic false; \
         table split pay --index by-n --partitions 3 --wait; table ttl pay --off; \
         trigger create pay ship --url {url}/ship --batch-size 7 --batch-window 1s --bisect \
         --call-timeout 5s --max-retries 2 --max-age 1h --report-item-failures \
         --filter {{\"eventName\":[\"INSERT\"]}}; backup schedule pay --every 3000d --keep 3100d"
    ));
    old.change(admin, "EnableKinesisStreamingDestination", kinesis("second")).await;
    let index = |name| json!({"Update": {"IndexName": name, "ProvisionedThroughput": units(3)}});
    for update in [
        json!({"BillingMode": "PROVISIONED", "ProvisionedThroughput": units(9),
            "GlobalSecondaryIndexUpdates": [index("by-n"), index("by-m")]}),
        json!({"TableClass": "STANDARD_INFREQUENT_ACCESS"}),
        json!({"SSESpecification": {"Enabled": true}}),
    ] {
        old.change(admin, "UpdateTable", update).await;
    }
    let enable = json!({"ContributorInsightsAction": "ENABLE"});
    old.change(admin, "UpdateContributorInsights", enable).await;
    old.put_policy(admin, &old.stream(admin).await, &[["Deny", "eve", "GetRecords"]]).await;
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "ConditionCheckItem"]]).await;
    old.uploaded("ConditionCheckItem").await;
    let mut expected = old.descriptions(admin).await;
    old.running.kill();

    let new = site.start("new");
    let restored = new.run("restore --all");
    for part in ["trigger resume pay ship", "trigger resume pay kinesis", "table ttl pay --off"] {
        assert!(restored.err.contains(part), "{restored:?}");
    }
    assert!(!restored.err.contains("out of date") && !restored.err.contains("add them again"));
    assert!(restored.err.contains("gets only the changes after the restore"), "{restored:?}");
    assert!(restored.ok().contains("restored pay: 1 item"));
    assert!(!new.can_scan(&eve).await);
    let triggers = new.run("trigger list pay -o json").json();
    assert!(triggers[0]["state"] == "paused" && triggers[1]["state"] == "paused", "{triggers}");
    assert_eq!(new.run("table ttl pay -o json").json()["attribute"], "ends");
    new.run("table ttl pay --off").ok();
    // A destination that was disabled is history.
    let destinations = expected[2].1["KinesisDataStreamDestinations"].as_array_mut();
    destinations.expect("a list").retain(|it| it["DestinationStatus"] == "ACTIVE");
    for (new, old) in new.descriptions(admin).await.into_iter().zip(expected) {
        assert_eq!(new, old);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_trigger_delivers_new_changes_and_keeps_its_abandoned_batches() {
    let (site, endpoint) = (Site::new().await, crate::triggers::Endpoint::start().await);
    let mut old = site.start("old");
    old.run_all(&format!(
        "table create pay --key id:S --partitions 1 --wait; item put pay --item {{\"id\":\"old\"}}; \
         backup create pay; trigger create pay ship --url {}/picky --max-retries 0; \
         item put pay --item {{\"id\":\"bad\"}}",
        endpoint.url
    ));
    let has_batch =
        |node: &Node<'_>| node.run("status -o json").json()["triggers"][0]["stored_failures"] == 1;
    until("the abandoned batch", async || has_batch(&old)).await;
    old.run("backup create stator.trigger-failures").ok();
    old.uploaded("/picky").await;
    old.running.kill();

    let mut new = site.start("new");
    new.run_all(r#"restore --all --accept-other-moments; item put pay --item {"id":"new"}"#);
    until("the restored batch", async || has_batch(&new)).await;
    new.run(&format!("trigger update pay ship --url {}/ship", endpoint.url)).ok();
    new.run("trigger resume pay ship").ok();
    endpoint.receives("/ship", &["new"]);
    let folder = new.uploaded("/ship").await.with_file_name("");
    new.running.kill();

    // A second restore has the receiver that was set after the last backup, and the batch.
    let last = site.start("last");
    last.run(&format!(
        "restore --all --no-backups --accept-other-moments --from {}",
        folder.display()
    ))
    .ok();
    assert!(last.run("trigger resend pay ship").ok().contains("1 of 1"));
    endpoint.receives("/ship", &["new", "bad"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_table_keeps_its_last_policy_and_gets_none_of_a_later_table() {
    let site = Site::new().await;
    let mut old = site.start("old");
    let admin = &old.key("create admin --policy admin.json");
    let eve = old.key("create eve --role monitor");
    old.run("table create pay --key id:S --partitions 1 --wait").ok();
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "Scan"]]).await;
    old.run_all("backup create pay; table truncate pay --yes");
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "ConditionCheckItem"]]).await;
    old.uploaded("ConditionCheckItem").await;
    old.run_all("table delete pay --yes --wait; table create pay --key id:S --partitions 1 --wait");
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "Scan"], ["Deny", "eve", "Query"]])
        .await;
    old.uploaded("dynamodb:Query").await;
    old.running.kill();

    let new = site.start("new");
    assert!(new.run("restore --all").refused(1).contains("pay is lost"));
    // The settings follow the source, whatever name it is restored under.
    let transport = GrpcTransport::builder().endpoint(new.running.endpoint());
    let transport = transport.ca_file(site.dir.path().join("certs/ca.crt"));
    let client = client_of(transport.access_key(new.key("create drill --policy admin.json")));
    let backups = client.list_stored_backups().send().await.expect("listed").backups;
    let request = client.restore_stored_table().source_table_name("pay");
    let request = request.backup_arn(&backups[0].backup_arn);
    for (name, arn) in [("pay", TABLE.to_owned()), ("pay2", format!("{TABLE}2"))] {
        request.clone().target_table_name(name).send().await.expect("started");
        let get = || new.call(admin, "GetResourcePolicy", json!({"ResourceArn": arn}));
        until(&arn, async || get().await.to_string().contains("ConditionCheckItem")).await;
    }
    assert!(!new.can_scan(&eve).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_without_last_settings_brings_no_withdrawn_access_back() {
    let site = Site::new().await;
    let mut old = site.start("old");
    let admin = &old.key("create admin --policy admin.json");
    let eve = old.key("create eve --role monitor");
    old.run("table create pay --key id:S --partitions 1 --wait").ok();
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "Scan"]]).await;
    old.run("backup create pay").ok();
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "ConditionCheckItem"]]).await;
    let object = old.uploaded("ConditionCheckItem").await;
    old.running.kill();
    site.remove_table_settings(&object);

    let new = site.start("new");
    let refused = new.run("restore --all --no-backups").refused(1);
    assert!(refused.contains("may have been withdrawn"), "{refused}");
    assert!(!new.can_scan(&eve).await);
    new.run("restore --all --no-backups --trust-store").ok();
    assert!(new.can_scan(&eve).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_signature_only_denials_come_back_until_the_store_is_trusted() {
    let site = Site::new().await;
    let mut old = site.start("old");
    let admin = &old.key("create admin --policy admin.json");
    let eve = old.key("create eve --role monitor");
    old.run("table create pay --key id:S --partitions 1 --wait").ok();
    old.run(&format!("trigger create pay ship --url {}/ship", site.receiver)).ok();
    old.put_policy(admin, &TABLE.into(), &[["Allow", "eve", "Scan"], ["Deny", "bob", "Scan"]])
        .await;
    old.run("backup create pay").ok();
    let object = old.uploaded("dynamodb:Scan").await;
    old.running.kill();
    let restore =
        format!("restore --all --no-backups --from {}", object.with_file_name("").display());
    let has_trigger = |node: &Node<'_>| node.run("trigger list pay").ok().contains("ship");

    let stored = fs::read_to_string(&object).expect("read");
    fs::remove_file(&object).expect("removed");
    let bare = site.start("bare");
    let refused = bare.run(&restore).refused(1);
    assert!(refused.contains("settings.json is missing"), "{refused}");
    let new_eve = bare.key("create eve --role monitor");
    assert!(!bare.can_scan(&new_eve).await);
    bare.run(&format!("{restore} --trust-store")).ok();
    assert!(bare.can_scan(&new_eve).await);
    drop(bare);

    let changed = stored.lines().nth(1).expect("a document").replace("/ship", "/else");
    let changed = stator_backup::document::encode(&changed.parse::<Value>().expect("JSON"));
    fs::write(&object, changed.expect("encoded")).expect("written");
    let new = site.start("new");
    let refused = new.run(&format!("{restore} --trust-store")).refused(1);
    assert!(
        refused.contains("pay lacks its triggers") && refused.contains("out of date"),
        "{refused}"
    );
    assert!(!has_trigger(&new) && !new.can_scan(&new.key("create eve --role monitor")).await);
    new.run("key delete eve").ok();
    fs::write(&object, stored).expect("written");
    new.run(&restore).ok();
    assert!(new.can_scan(&eve).await && new.run("trigger list pay").ok().contains("/ship"));
    drop(new);

    let secret = "another secret of at least 32 characters";
    fs::write(site.dir.path().join("certs/cluster.secret"), secret).expect("written");
    let other = site.start("other");
    let warned = other.run(&format!("{restore} --no-settings"));
    assert!(warned.code == Some(0) && warned.err.contains("--trust-store"), "{warned:?}");
    let bob = other.key("create bob --policy owner.json");
    assert!(!has_trigger(&other) && !other.can_scan(&bob).await);
    assert!(other.run(&restore).refused(1).contains("pay lacks its triggers"));

    // The permission to restore tables is not enough to vouch for the store.
    let allow = json!({"Effect": "Allow", "Action": "stator:RestoreCluster", "Resource": "*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [allow]});
    fs::write(site.dir.path().join("drill.json"), policy.to_string()).expect("written");
    let transport = GrpcTransport::builder().endpoint(other.running.endpoint());
    let transport = transport.ca_file(site.dir.path().join("certs/ca.crt"));
    let client = client_of(transport.access_key(other.key("create drill --policy drill.json")));
    let request = client.restore_stored_table().source_table_name("pay").target_table_name("pay");
    assert!(request.trusts_store(true).send().await.is_err_and(|it| it.is_access_denied()));

    other.run(&format!("{restore} --trust-store")).ok();
    assert!(has_trigger(&other) && other.can_scan(&other.key("rotate eve")).await);
    assert!(!other.can_scan(&bob).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncation_that_waits_for_space_can_be_described_and_deleted() {
    let site = Site::new().await;
    let mut node = site.start("node");
    let admin = &node.key("create admin --policy admin.json");
    node.run("table create pay --key id:S --partitions 1 --wait").ok();
    let put = json!({"Put": {"TableName": "pay", "Item": {"id": {"S": "a"}}}});
    let transaction = json!({"ClientRequestToken": "once", "TransactItems": [put]});
    assert_eq!(node.call(admin, "TransactWriteItems", transaction).await, json!({}));
    node.running.kill();

    let disk = rustix::fs::statvfs(site.dir.path()).expect("measured");
    let node =
        site.start_with("node", &[format!("--min-free={}B", 4 * disk.f_bavail * disk.f_frsize)]);
    let (dir, endpoint) = (site.dir.path().to_owned(), node.running.endpoint().to_owned());
    let line = format!("table truncate pay --yes --certs-dir certs --endpoints {endpoint}");
    let truncation = tokio::task::spawn_blocking(move || run(&dir, &line));
    let call = async |operation| node.call(admin, operation, json!({"TableName": "pay"})).await;
    let is_truncating = async || call("DescribeTable").await["Table"]["TableStatus"] == "CREATING";
    stator_test_support::wait::until("the truncation has begun", is_truncating).await;
    assert_eq!(exception(&call("DeleteTable").await), "ResourceInUseException");
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert!(is_truncating().await, "the token does not fit");

    node.run("table delete pay --yes --wait").ok();
    assert_eq!(exception(&call("DescribeTable").await), "ResourceNotFoundException");
    truncation.await.expect("the command ends");
}
