//! Runs every store contract case on SQLite and on PostgreSQL.

use outbox_tests::harness::SqlHarness;
use outbox_tests::{contract, for_each_case};

mod sqlite {
    use super::*;
    use outbox_tests::harness::SqliteHarness;

    macro_rules! case {
        ($module:ident, $case:ident) => {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $case() {
                let harness = SqliteHarness::new().await;
                contract::$module::$case(&harness).await;
                harness.assert_invariants().await;
            }
        };
    }

    for_each_case!(case);
}

mod postgres {
    use super::*;
    use outbox_tests::harness::PostgresHarness;
    use outbox_tests::postgres::shared;

    macro_rules! case {
        ($module:ident, $case:ident) => {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $case() {
                let harness = PostgresHarness::new(shared()).await;
                contract::$module::$case(&harness).await;
                harness.assert_invariants().await;
            }
        };
    }

    for_each_case!(case);
}

/// A case that is missing from `for_each_case!` would compile but never run.
#[test]
fn every_case_is_listed() {
    let list = include_str!("../../src/contract/mod.rs");
    macro_rules! sources {
        ($($module:literal)*) => {
            [$(($module, include_str!(concat!("../../src/contract/", $module, ".rs")))),*]
        };
    }
    let sources = sources!("blocked" "bytes" "claims" "concurrent" "late" "lease" "operate" "operator" "unordered" "verdicts");
    for (module, source) in sources {
        for line in source.lines() {
            let Some(case) = line.strip_prefix("pub async fn ").and_then(|rest| rest.split('(').next())
            else {
                continue;
            };
            assert!(list.contains(&format!("$each!({module}, {case});")), "{module}::{case} is not listed");
        }
    }
}
