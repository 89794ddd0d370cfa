//! `ExecuteTransaction`.

use super::*;

const EXECUTE: &str = "ExecuteTransaction";
const SELECT: &str = "SELECT * FROM stock WHERE id = 'a'";
const DELETE: &str = "DELETE FROM stock WHERE id = 'a'";

fn statements(texts: &[&str]) -> Value {
    let all = texts.iter().map(|text| json!({"Statement": text}));
    json!({"TransactStatements": Value::from_iter(all)})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_write_check_and_read() {
    let (_cluster, mut client) = start(1).await;
    client.write(["a", "b", "c"].map(|id| put(item(id, 1)))).await;
    let options = json!({"ClientRequestToken": "t", "ReturnConsumedCapacity": "TOTAL"});
    let writes = statements(&[
        "UPDATE stock SET n = n + ? WHERE id = 'a'",
        "DELETE FROM stock WHERE id = 'b' AND n = 1",
        "exists (SELECT * FROM stock WHERE id = 'c' AND n > 0);",
        "INSERT INTO stock VALUE {'id': 'd', 'm': {'x': 1, 'y': 2}}",
    ]);
    let mut writes = with(writes, options.clone());
    writes["TransactStatements"][0]["Parameters"] = json!([{"N": "4"}]);
    for kind in ["WriteCapacityUnits", "ReadCapacityUnits"] {
        let consumed = json!([{"TableName": "stock", "CapacityUnits": 8.0, kind: 8.0}]);
        let expected = json!({"Responses": [], "ConsumedCapacity": consumed});
        assert_eq!(client.ok(EXECUTE, writes.clone()).await, expected);
    }
    writes["TransactStatements"][0]["Parameters"] = json!([{"N": "5"}]);
    let reused = client.failure(EXECUTE, &writes).await;
    assert_eq!(
        reused["__type"],
        "com.amazonaws.dynamodb.v20120810#IdempotentParameterMismatchException"
    );

    let reads = statements(&[
        SELECT,
        "SELECT * FROM stock WHERE id = 'b'",
        "SELECT other FROM stock WHERE id = 'c'",
        "SELECT m.x FROM stock WHERE id IN ['d']",
    ]);
    let nested = json!({"m": {"M": {"x": {"N": "1"}}}});
    let expected = json!({
        "Responses": [{"Item": item("a", 5)}, {}, {"Item": {}}, {"Item": nested}],
        "ConsumedCapacity": [{"TableName": "stock", "CapacityUnits": 8.0, "ReadCapacityUnits": 8.0}],
    });
    assert_eq!(client.ok(EXECUTE, with(reads, options)).await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_invalid_statement_refuses_the_transaction() {
    let (_cluster, mut client) = start(1).await;
    let no_key = "Select statements within ExecuteTransaction must specify the primary key in the where clause.";
    let no_check = "EXISTS() must contain a single item read with additional condition";
    let returning = "RETURNING clause is not supported in ExecuteTransaction.";
    let faults = [
        ("SELECT * FROM stock WHERE n = 1", no_key),
        (
            "SELECT *",
            "Statement wasn't well formed, can't be processed: Expected FROM after SELECT list",
        ),
        ("SELECT * FROM stock WHERE id = 'b' AND n = 1", no_key),
        ("SELECT * FROM stock WHERE id IN ['b', 'c']", no_key),
        (
            "SELECT * FROM stock WHERE id = ?",
            "Number of parameters in request and statement don't match.",
        ),
        ("EXISTS(SELECT * FROM stock WHERE id = 'b')", no_check),
        (
            "SELECT * FROM stock.other WHERE id = 'b'",
            "Reads on indices are not supported within transactions.",
        ),
        ("EXISTS(SELECT * FROM stock WHERE n = 1)", no_check),
        ("UPDATE stock SET n = 1 WHERE id = 'b' RETURNING ALL NEW *", returning),
        ("DELETE FROM stock WHERE id = 'b' RETURNING ALL OLD *", returning),
        ("UPDATE stock SET m = {'': 1} WHERE id = 'b'", "Empty attribute name"),
    ];
    // Each fault follows a missing table and precedes the next fault. Some are also reads.
    let cases =
        faults.iter().zip(faults.iter().cycle().skip(1)).map(|((fault, text), (next, _))| {
            let body = statements(&["DELETE FROM none WHERE id = 'a'", fault, next]);
            (body, invalid(&format!("Validation failed in TransactStatements[1]: {text}")))
        });
    client.assert_failures(EXECUTE, cases).await;

    let exists = "EXISTS(SELECT * FROM stock WHERE id = 'b' AND n = 1)";
    let mixed = "ExecuteTransaction API does not support both read and write operations in the same request.";
    let returning = "Validation failed in TransactStatements[2]: RETURNING clause is not supported in \
                     ExecuteTransaction.";
    let empty = "1 validation error detected: Value '' at 'transactStatements.2.member.statement' failed to \
                 satisfy constraint: Member must have length greater than or equal to 1";
    let parameter = |value: Value| json!({"TransactStatements": [{"Statement": SELECT, "Parameters": [value]}]});
    let cases = [
        (statements(&["nonsense", ""]), empty),
        (parameter(json!({"N": "x"})), "The parameter cannot be converted to a numeric value: x"),
        (parameter(json!({"M": {"": {"N": "1"}}})), "Empty attribute name"),
        (statements(&[SELECT, exists]), mixed),
        (statements(&["DELETE FROM none WHERE id = 'a'", SELECT]), mixed),
        (statements(&[SELECT, exists, &format!("{DELETE} RETURNING ALL OLD *")]), returning),
        (statements(&[SELECT, SELECT]), TWICE),
        (statements(&[DELETE, &exists.replace("'b'", "'a'")]), TWICE),
    ];
    client.assert_failures(EXECUTE, cases.map(|(body, text)| (body, invalid(text)))).await;
    let alone = client.refused("ExecuteStatement", json!({"Statement": exists})).await;
    assert_eq!(alone, "EXISTS can only be used in ExecuteTransaction write requests.");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_have_their_own_reasons() {
    let (_cluster, mut client) = start(1).await;
    let stored = ["a", "b", "c", "d"].map(|id| item(id, 1));
    client.write(stored.clone().map(put)).await;
    let no_table = ("ResourceNotFound", "Requested resource not found");
    let mismatch =
        "One or more parameter values were invalid: Type mismatch for key id expected: S actual: N";
    let misfits = statements(&[
        "DELETE FROM stock WHERE id = 'a' AND n = 2",
        DELETE,
        "DELETE FROM none WHERE id = 'a'",
        "UPDATE stock SET n = 1 WHERE id = 1",
        "EXISTS(SELECT * FROM stock WHERE id = 2 AND n = 1)",
        "INSERT INTO stock VALUE {'id': 3}",
    ]);
    let key_updated = "One or more parameter values were invalid: Cannot update attribute id. \
                       This attribute is part of the key";
    let more_misfits = statements(&[
        "DELETE FROM stock WHERE n = 1",
        "UPDATE stock SET id = 'b' WHERE id = 'a'",
        "DELETE FROM none WHERE id = 'a' RETURNING ALL OLD *",
    ]);
    let reads = statements(&[
        "SELECT * FROM stock WHERE id = 1",
        SELECT,
        "SELECT * FROM none WHERE id = 'a'",
    ]);
    let mut conditions = statements(&[
        "INSERT INTO stock VALUE {'id': 'a'}",
        "UPDATE stock SET n = 3 WHERE id = 'b' AND n = 2",
        "DELETE FROM stock WHERE id = 'c' AND n = 2",
        "EXISTS(SELECT * FROM stock WHERE id = 'd' AND n = 2)",
        "EXISTS(SELECT * FROM stock WHERE id = 'e' AND n IS MISSING)",
        "UPDATE stock SET n = 1 WHERE id = 'f'",
        "INSERT INTO stock VALUE {'id': 'g'}",
    ]);
    let duplicate = ("DuplicateItem", "Duplicate primary key exists in table");
    let mut failed = cancellation(&[duplicate, FAILED, FAILED, FAILED, NONE, FAILED, NONE]);
    let cases = [
        (
            misfits,
            cancellation(&[NONE, NONE, no_table, MISFIT, MISFIT, ("ValidationError", mismatch)]),
        ),
        (more_misfits, cancellation(&[MISFIT, ("ValidationError", key_updated), no_table])),
        (reads, cancellation(&[MISFIT, NONE, no_table])),
        (conditions.clone(), failed.clone()),
    ];
    client.assert_failures(EXECUTE, cases).await;
    for statement in conditions["TransactStatements"].as_array_mut().expect("statements") {
        statement["ReturnValuesOnConditionCheckFailure"] = json!("ALL_OLD");
    }
    for (at, old) in stored.iter().enumerate().skip(1) {
        failed["CancellationReasons"][at]["Item"] = old.clone();
    }
    client.assert_failures(EXECUTE, [(conditions, failed)]).await;
    assert_eq!(client.stock().await, stored);
}
