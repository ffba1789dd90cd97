//! Model-checks the claim protocol in larger configurations than the store tests do.

use outbox_tests::protocol::{ModelConfig, assert_holds};

/// Set `OUTBOX_TEST_PROTOCOL_ROWS=4` to run this test. It takes minutes and uses gigabytes of memory.
#[test]
fn larger_models_when_enabled() {
    let Some(rows) = std::env::var("OUTBOX_TEST_PROTOCOL_ROWS").ok().and_then(|rows| rows.parse().ok())
    else {
        outbox_tests::skip("set OUTBOX_TEST_PROTOCOL_ROWS to check larger models");
        return;
    };
    let large =
        ModelConfig { rows, max_states: 100_000_000, relays: 1, serial: true, ..ModelConfig::default() };
    for block in [false, true] {
        assert_holds(&ModelConfig { block, followers: 2, ..large });
        assert_holds(&ModelConfig { block, relays: 2, ..large });
        assert_holds(&ModelConfig { block, serial: false, ..large });
    }
}
