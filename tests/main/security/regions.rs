//! What another region may do (S7).

use std::path::Path;

use stator::api::{DescribeTable, MergeItems};
use stator::{Error, GrpcTransport};
use stator_proto::access::Access;
use stator_proto::channel::Channel;
use stator_proto::v1::{self, region_client::RegionClient};
use stator_test_support::process::{Running, directory, eventually, program};
use stator_test_support::secure::{client_folder, dialer};
use stator_tls::Role;

use super::{addresses, client_of, run};

#[tokio::test(flavor = "multi_thread")]
async fn a_region_reaches_only_the_tables_that_are_shared_with_it() {
    let dir = directory();
    let mut command = program(dir.path());
    command
        .args("cluster --secure --json --temp --base-port 0 --nodes 1 --regions eu,us".split(' '));
    command.env("STATOR_TABLE_PARTITIONS", "1");
    let running = Running::start(command);
    let [eu, us] = [0, 1].map(|at| {
        let region = &running.ready["regions"][at];
        (
            addresses(&region["endpoints"]).remove(0),
            Path::new(region["certs_dir"].as_str().expect("a folder")),
        )
    });
    let at = |(address, certs): &(String, &Path), line: &str| {
        run(dir.path(), &format!("{line} --endpoints {address} --certs-dir {}", certs.display()))
    };
    for table in ["shared", "private"] {
        at(&eu, &format!("table create {table} --key id:S --wait")).ok();
    }
    // Copying a table elsewhere needs a permission of its own.
    let policy = r#"{"Statement": {"Effect": "Allow", "Action": ["dynamodb:UpdateTable", "dynamodb:DescribeTable"], "Resource": "*"}}"#;
    std::fs::write(dir.path().join("policy"), policy).expect("written");
    at(&eu, "key create updater --policy policy --save key").ok();
    let error = at(&eu, "table update shared --add-region us --key-file key").refused(1);
    assert!(error.contains("dynamodb:CreateTableReplica"), "{error}");
    at(&eu, "table update shared --add-region us").ok();
    at(&eu, r#"item put shared --item {"id":"a"}"#).ok();
    assert!(eventually(|| at(&us, "scan shared").out.contains("\"a\"")));
    let puts = r#"[{"Put":{"TableName":"private","Item":{"id":{"S":"b"}}}},{"Put":{"TableName":"shared","Item":{"id":{"S":"b"}}}}]"#;
    at(&eu, &format!("transact {puts}")).ok();
    assert!(eventually(|| at(&us, "scan shared").out.contains("\"b\"")));
    let audit = |certs: &Path| {
        std::fs::read_to_string(certs.with_file_name("node-1/data/audit.log")).expect("a log")
    };
    assert!(eventually(|| audit(eu.1).contains(r#""AddRegion""#)), "{}", audit(eu.1));
    assert!(eventually(|| audit(us.1).contains(r#""ShareTable""#)), "{}", audit(us.1));
    assert!(at(&us, "table list --key-file key").refused(1).contains("UnrecognizedClient"));

    let node_of_us = client_folder(eu.1, us.1, Role::Node, 1);
    let client = client_of(GrpcTransport::builder().endpoint(&eu.0).certs_dir(node_of_us.path()));
    let describe = |name: &str| client.execute(DescribeTable { table_name: name.into() });
    describe("shared").await.expect("shared");
    assert!(describe("private").await.is_err_and(|it| it.is_access_denied()));
    assert!(
        client
            .scan()
            .table_name("shared")
            .send()
            .await
            .is_err_and(|it: Error| it.is_access_denied())
    );

    let endpoint = format!("http://{}", eu.0).parse().expect("an endpoint");
    let access = Access::new(dialer(node_of_us.path(), true), None);
    let mut region = RegionClient::new(Channel::connect_lazy_with(endpoint, &access));
    for (table, name, why) in
        [("private", "us", "does not share"), ("shared", "asia", "another name")]
    {
        let merge = MergeItems {
            table_name: table.into(),
            partition: 1,
            region_name: name.into(),
            source_partition: 1,
            source: Default::default(),
            versions: Vec::new(),
            wall_ms: 0,
        };
        let status = region.merge_items(v1::MergeItemsRequest::from(merge)).await.expect_err(why);
        assert!(status.message().contains(why), "{status}");
    }
    // Sharing a table under the name of an existing one gives no access to it.
    at(&us, "table create private --key id:S --wait").ok();
    at(&us, "table update private --add-region eu").refused(1);
    assert!(describe("private").await.is_err_and(|it| it.is_access_denied()));

    at(&eu, &format!("cert revoke {}", node_of_us.path().join("admin.crt").display())).ok();
    assert!(
        at(&(eu.0.clone(), node_of_us.path()), "table describe shared")
            .refused(1)
            .contains("is revoked")
    );

    let admin_of_us = client_folder(eu.1, us.1, Role::Admin, 1);
    assert!(
        at(&(eu.0.clone(), admin_of_us.path()), "table list")
            .refused(1)
            .contains("unknown authority")
    );
    assert_eq!(running.terminate().0, Some(0));
}
