//! Tests the example that recommends similar products.

#[path = "../../examples/recommend.rs"]
#[expect(dead_code, reason = "the test does not call `main`")]
mod example;

#[tokio::test(flavor = "multi_thread")]
async fn recommendations_follow_the_budget_and_the_stock() {
    let client = stator::in_memory().await.expect("opens").client();
    let expected = [
        "like the tent, up to $200: headlamp (0.20), camping stove (0.26)",
        "like the kettle, up to $200: coffee maker (0.02), teapot (0.10)",
        "like the kettle, up to $50: teapot (0.10), flask (0.30)",
        "the teapot is sold out",
        "like the kettle, up to $50: flask (0.30), camping stove (0.65)",
    ];
    for _ in 0..2 {
        assert_eq!(example::run(&client).await.expect("runs"), expected);
    }
}
