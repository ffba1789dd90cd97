//! Compares the migrations applied to a database with those that this binary includes.

/// How the database schema compares with the version that this binary requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaState {
    /// The outbox tables do not exist.
    Missing,
    /// Some required migrations have not been applied.
    Behind {
        /// The newest migration applied to the database.
        applied: i64,
        /// The newest migration that this binary includes.
        needed: i64,
    },
    /// All required migrations are applied, and none of any newer ones is breaking.
    Current {
        /// The newest migration applied to the database.
        applied: i64,
    },
    /// A newer release applied a migration that is incompatible with this binary.
    Newer {
        /// The newest migration applied to the database.
        applied: i64,
        /// The newest migration that this binary includes.
        known: i64,
    },
}

impl SchemaState {
    /// Compares the migrations `applied` to a database with the versions `known` to this binary.
    ///
    /// Each entry of `applied` is `(version, breaking)`. Older binaries cannot use a database after a
    /// breaking migration.
    #[must_use]
    pub fn of(applied: &[(i64, bool)], known: &[i64]) -> Self {
        let newest_known = known.iter().copied().max().unwrap_or_default();
        let Some(newest) = applied.iter().map(|(version, _)| *version).max() else { return Self::Missing };
        if applied.iter().any(|(version, breaking)| *breaking && *version > newest_known) {
            return Self::Newer { applied: newest, known: newest_known };
        }
        if known.iter().any(|version| applied.iter().all(|(applied, _)| applied != version)) {
            return Self::Behind { applied: newest, needed: newest_known };
        }
        Self::Current { applied: newest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_breaking_newer_version_is_refused() {
        let known = [1, 2, 3];
        let of = |applied: &[(i64, bool)]| SchemaState::of(applied, &known);
        let all = [(1, true), (2, false), (3, false)];
        assert_eq!(of(&[]), SchemaState::Missing);
        assert_eq!(of(&all), SchemaState::Current { applied: 3 });
        assert_eq!(of(&all[..2]), SchemaState::Behind { applied: 2, needed: 3 });
        assert_eq!(
            of(&[all[0], all[2]]),
            SchemaState::Behind { applied: 3, needed: 3 },
            "migration 2 is missing"
        );
        let added = [&all[..], &[(4, false)]].concat();
        assert_eq!(of(&added), SchemaState::Current { applied: 4 });
        assert_eq!(of(&[&added[..], &[(5, true)]].concat()), SchemaState::Newer { applied: 5, known: 3 });
    }
}
