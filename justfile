# Run the demo: a relay on a temporary SQLite file, which delivers a sample event every second.
dev:
    cargo dev

# Run the gate. `just test --full` adds the integrations, as CI does.
test *args:
    scripts/test {{ args }}

# Check the formatting, the lints and the documentation, as CI does.
lint:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    scripts/check-docs

fmt:
    cargo fmt --all

# Check the dependencies' licences, sources and advisories against deny.toml. Needs `cargo install --locked cargo-deny`.
deny:
    cargo deny check
