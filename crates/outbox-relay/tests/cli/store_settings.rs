//! Checks backward compatibility: the public store settings types can still be built with struct literals and
//! matched exhaustively.

use std::time::Duration;

use outbox_relay::config::{
    Engine, Pooler, PostgresConfig, SecretUrl, SqliteConfig, StoreConfig, StoreSettings, Synchronous, WakeUp,
};

#[test]
fn released_store_settings_keep_their_fields_and_defaults() {
    let postgres = PostgresConfig {
        schema: "public".to_owned(),
        wake_up: WakeUp::Notify,
        pooler: Pooler::None,
        safety_scan: Duration::from_secs(60),
    };
    let sqlite = SqliteConfig {
        synchronous: Synchronous::Normal,
        busy_timeout: Duration::from_secs(5),
        checkpoint: Some(Duration::from_secs(60)),
    };
    assert_eq!(format!("{postgres:?}"), format!("{:?}", PostgresConfig::default()));
    assert_eq!(format!("{sqlite:?}"), format!("{:?}", SqliteConfig::default()));
    let written = StoreConfig { url: SecretUrl::new("sqlite://outbox.db"), postgres: None, sqlite: None };
    assert_eq!(format!("{written:?}"), format!("{:?}", StoreConfig::default()));
    let settings = StoreSettings { url: written.url, engine: Engine::Postgres(postgres) };
    // This match must compile without a wildcard arm.
    match settings.engine {
        Engine::Postgres(PostgresConfig { pooler: Pooler::None | Pooler::Transaction, wake_up, .. }) => {
            assert!(matches!(wake_up, WakeUp::Notify | WakeUp::Poll));
        }
        Engine::Sqlite(SqliteConfig { synchronous: Synchronous::Normal | Synchronous::Full, .. }) => {}
    }
}
