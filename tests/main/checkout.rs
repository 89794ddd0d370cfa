//! Tests the example that takes an order, its stock and its payment in one transaction.

#[path = "../../examples/checkout.rs"]
#[expect(dead_code, reason = "the test does not call `main`")]
mod example;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_order_changes_the_stock_and_the_balance() {
    let client = stator::in_memory().await.expect("opens").client();
    let expected = [
        "order-1, 2 kettles: accepted",
        "order-1, 2 kettles: this order exists already",
        "order-2, 9 kettles: only 3 are in stock",
        "order-3, 3 kettles: only 5000 cents are left",
        "3 kettles are in stock, and ada has 5000 cents",
    ];
    for _ in 0..2 {
        assert_eq!(example::run(&client).await.expect("runs"), expected);
    }
}
