//! The patterns that select tenants, and the rule for their names.

use crate::source::SourceError;

const MAX_NAME_BYTES: usize = 63;

/// The error for a pattern that has no tenant.
pub const NO_TENANT: &str = "no database with the outbox tables matches the pattern: check source.url or source.schema, and the \
                             relay's access to the databases, and run `outbox migrate up`";

/// Checks the name of a store or a tenant, which must fit into headers, keys, URIs and destinations without escaping.
pub fn check(name: &str) -> Result<(), String> {
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    match is_valid {
        true => Ok(()),
        false => {
            Err(format!("it must have 1 to {MAX_NAME_BYTES} ASCII letters, digits, hyphens or underscores"))
        }
    }
}

/// Checks the name of a source, which is empty unless that is a tenant.
pub fn check_source(name: &str) -> Result<(), SourceError> {
    if name.is_empty() {
        return Ok(());
    }
    check(name).map_err(|rule| {
        format!("{name:?} is not a valid name for a tenant, because {rule}: rename the database or schema, or narrow the pattern. A pattern \
                 of files must end with their extension, as in *.db").into()
    })
}

/// The name of a database, a schema or a file, with one `*` that stands for any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    prefix: String,
    suffix: String,
}

impl Pattern {
    /// Returns `None` if `name` has no `*`.
    pub(crate) fn parse(name: &str) -> Result<Option<Self>, String> {
        let Some((prefix, suffix)) = name.split_once('*') else { return Ok(None) };
        if suffix.contains('*') {
            return Err("the pattern has more than one *: write one, as in tenant_*".to_owned());
        }
        Ok(Some(Self { prefix: prefix.to_owned(), suffix: suffix.to_owned() }))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|rest| rest.ends_with(&self.suffix))
    }

    /// Returns the matches, sorted.
    pub(crate) fn select(&self, mut names: Vec<String>) -> Vec<String> {
        names.retain(|name| self.matches(name));
        names.sort_unstable();
        names
    }

    /// Returns the name that has `text` in place of the `*`.
    #[cfg(any(feature = "mysql", test))]
    pub(crate) fn with(&self, text: &str) -> String {
        format!("{}{text}{}", self.prefix, self.suffix)
    }

    /// Returns the file extension that all matches have, with its dot, or else an empty string.
    pub(crate) fn extension(&self) -> &str {
        self.suffix.rfind('.').map_or("", |dot| &self.suffix[dot..])
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_pattern_matches_exactly_the_names_that_replace_its_star() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut text = |max_length| -> String {
            let length = rng.random_range(0..=max_length);
            (0..length).map(|_| *['a', 'A', '_', '%', '.', 'ü'].choose(&mut rng).unwrap()).collect()
        };
        for _ in 0..20_000 {
            let (prefix, suffix, name) = (text(2), text(2), text(4));
            let pattern = Pattern::parse(&format!("{prefix}*{suffix}")).unwrap().unwrap();
            assert!(pattern.matches(&pattern.with(&name)));
            let fits = name.len() >= prefix.len() + suffix.len();
            let expected = fits && name.starts_with(&prefix) && name.ends_with(&suffix);
            assert_eq!(pattern.matches(&name), expected, "{pattern:?} {name}");
        }
    }

    #[test]
    fn a_pattern_has_exactly_one_star() {
        assert_eq!(Pattern::parse("shop"), Ok(None));
        assert!(Pattern::parse("*_shop_*").unwrap_err().contains("more than one"));
    }
}
