//! Reports which roles can use the outbox, and warns about roles with too much or too little access.

use std::collections::{BTreeMap, BTreeSet};

use outbox_store::StoreError;
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::error::store_error;
use crate::migrations::{TABLES, WEBHOOK_RELATIONS};
use crate::shared::Shared;

const PUBLIC: &str = "PUBLIC";
const TASKS: &str = "outbox_tasks";

/// The objects that act with their owner's privileges, whatever the caller may do with `outbox_tasks`.
const EXCEPTIONS: &[&str] =
    &["outbox_ack", "outbox_resend_delivery", "outbox_resend_failed", "outbox_deliveries"];

/// One way in which a role can use an object. All names except `name` are quoted for SQL.
struct Access {
    role: String,
    /// Whether the role has this access without `SET ROLE`.
    is_inherited: bool,
    /// Whether this is the connection's role, or a login that may claim events.
    may_run_relay: bool,
    /// Whether the role has the table privileges that `outbox_in_flight` requires.
    can_read_in_flight: bool,
    is_api: bool,
    /// Whether the trigger functions run as this role.
    owns_functions: bool,
    /// `TABLE`, `FUNCTION`, `ADOPTED`, or `VIEW` for `outbox_in_flight` and the views that read it.
    kind: String,
    name: String,
    object: String,
    privilege: String,
    /// Whether row-level security may deny some rows.
    is_limited: bool,
    /// Whether row-level security denies all rows.
    has_no_rows: bool,
    /// The policies that apply.
    policies: Vec<String>,
    grantee: String,
    /// The role's direct memberships that lead to `grantee`.
    memberships: Vec<String>,
}

impl Access {
    fn from_row(row: &PgRow) -> Result<Self, sqlx::Error> {
        Ok(Self {
            role: row.try_get("role")?,
            is_inherited: row.try_get("is_inherited")?,
            may_run_relay: row.try_get("may_run_relay")?,
            can_read_in_flight: row.try_get("can_read_in_flight")?,
            is_api: row.try_get("is_api")?,
            owns_functions: row.try_get("owns_functions")?,
            kind: row.try_get("kind")?,
            name: row.try_get("name")?,
            object: row.try_get("object")?,
            privilege: row.try_get("privilege")?,
            is_limited: row.try_get("is_limited")?,
            has_no_rows: row.try_get("has_no_rows")?,
            policies: row.try_get("policies")?,
            grantee: row.try_get("grantee")?,
            memberships: row.try_get("memberships")?,
        })
    }

    fn is_adopted(&self) -> bool {
        self.kind == "ADOPTED"
    }

    /// Returns whether the privilege reaches any row by itself.
    fn is_effective(&self) -> bool {
        !self.has_no_rows && self.kind != "VIEW"
    }

    /// Row-level security does not stop `TRUNCATE`, but a data API cannot send that statement.
    fn is_exposure(&self) -> bool {
        self.is_effective()
            && !self.is_adopted()
            && (self.role == PUBLIC || (self.is_api && self.privilege != "TRUNCATE"))
    }
}

async fn load(shared: &Shared) -> Result<Vec<Access>, StoreError> {
    let query = shared.query(&shared.statements.role_access).bind(shared.schema.name().to_owned());
    let query = query.bind([TABLES, WEBHOOK_RELATIONS, &["outbox_migrations"]].concat()).bind(EXCEPTIONS);
    let rows = shared.rows(&shared.slow, query).await?;
    rows.iter().map(Access::from_row).collect::<Result<_, _>>().map_err(store_error)
}

/// Returns one line for each set of roles that can read or change events. Superusers are left out.
pub(crate) async fn summary(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let all = load(shared).await?;
    let mut abilities: BTreeMap<String, Vec<&Access>> = BTreeMap::new();
    for access in all.iter().filter(|access| access.is_effective()) {
        let ability = match access.privilege.as_str() {
            _ if access.is_adopted() => format!("write events through {}", access.object),
            _ if EXCEPTIONS.contains(&access.name.as_str()) => format!("use {}", access.name),
            _ if access.name != TASKS => continue,
            "SELECT" => format!("read {TASKS}"),
            "TRUNCATE" => format!("truncate {TASKS}"),
            _ => format!("write {TASKS}"),
        };
        abilities.entry(ability).or_default().push(access);
    }
    let mut by_roles: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (ability, accesses) in abilities {
        by_roles.entry(role_list(&accesses)).or_default().push(ability);
    }
    Ok(by_roles.iter().map(|(roles, abilities)| format!("{roles} can {}", abilities.join(", "))).collect())
}

/// Lists the roles, except those that have only what every role has.
fn role_list(accesses: &[&Access]) -> String {
    let public: Vec<_> = accesses.iter().filter(|access| access.role == PUBLIC).collect();
    let mut roles = BTreeMap::new();
    for access in accesses {
        let is_implied = access.grantee == PUBLIC
            && public.iter().any(|everyone| access.is_limited || !everyone.is_limited);
        if access.role == PUBLIC || !is_implied {
            *roles.entry(access.role.as_str()).or_insert(true) &= access.is_limited;
        }
    }
    let names: Vec<String> = roles
        .into_iter()
        .map(|(role, is_limited)| format!("{role}{}", if is_limited { " (some rows)" } else { "" }))
        .collect();
    names.join(", ")
}

/// Returns warnings about access that is probably unintended, each with its fix.
pub(crate) async fn warnings(shared: &Shared) -> Result<Vec<String>, StoreError> {
    let all = load(shared).await?;
    let mut warnings: Vec<String> = exposure(&all).into_iter().collect();
    warnings.extend(limiting_policies(&all, TASKS, "relays, workers and operator commands"));
    warnings.extend(in_flight_readers(&all, &shared.schema.render("{schema}")));
    let query = shared.query(&shared.statements.has_unrestricted_view).bind(shared.schema.name().to_owned());
    if shared.boolean(&shared.slow, query).await? {
        warnings.push(shared.schema.render(
            "The view outbox_in_flight ignores its readers' table privileges and row-level security. Have an \
             administrator run: SELECT {schema}.outbox_restrict_in_flight();",
        ));
    }
    Ok(warnings)
}

/// Returns a problem if row-level security can hide a new event from the trigger that renumbers it.
pub(crate) async fn limited_owner(shared: &Shared) -> Result<Option<String>, StoreError> {
    let limited = load(shared).await?.into_iter().find(|access| {
        access.owns_functions
            && access.is_inherited
            && access.is_limited
            && access.name == TASKS
            && matches!(access.privilege.as_str(), "SELECT" | "UPDATE")
    });
    Ok(limited.map(|Access { role, object, .. }| {
        format!(
            "row-level security limits the role {role}, which owns the outbox's functions and needs all rows to keep \
             events in order. Exempt it from any restrictive policy, and run: CREATE POLICY outbox_owner ON {object} TO {role} USING (true)"
        )
    }))
}

/// Returns the warnings that apply only with a sink for customers' endpoints.
pub(crate) async fn endpoint_warnings(shared: &Shared) -> Result<Vec<String>, StoreError> {
    Ok(limiting_policies(&load(shared).await?, "outbox_endpoints", "relays that deliver to endpoints"))
}

/// Names the roles that may update `table`, but that `outbox_require_all_rows` rejects.
fn limiting_policies(all: &[Access], table: &str, processes: &str) -> Vec<String> {
    let mut by_role: BTreeMap<&str, Vec<&Access>> = BTreeMap::new();
    for access in all.iter().filter(|access| access.may_run_relay && access.is_inherited) {
        // No function requires all rows for a DELETE, or for an INSERT of an endpoint.
        let is_checked =
            matches!((access.privilege.as_str(), table), ("SELECT" | "UPDATE", _) | ("INSERT", TASKS));
        if is_checked && access.kind == "TABLE" && access.name == table {
            by_role.entry(&access.role).or_default().push(access);
        }
    }
    by_role.retain(|_, accesses| {
        accesses.iter().any(|access| access.privilege == "UPDATE")
            && accesses.iter().any(|access| access.is_limited)
    });
    let describe = |(role, accesses): (&str, Vec<&Access>)| {
        let policies =
            list(accesses.iter().flat_map(|access| &access.policies).map(String::as_str).collect());
        format!(
            "Row-level security limits the role {role} to some rows of {table} (policies: {}), but {processes} \
             need all rows. If they use this role, give it BYPASSRLS, or a policy for all commands with USING (true) \
             and no restrictive policy.",
            if policies.is_empty() { "none" } else { &policies }
        )
    };
    by_role.into_iter().map(describe).collect()
}

/// Names the roles that may select from `outbox_in_flight`, but not from its tables. `PUBLIC` and the roles of a
/// data API are left out, because the grant would expose the outbox.
fn in_flight_readers<'a>(all: &'a [Access], schema: &'a str) -> impl Iterator<Item = String> {
    let roles: BTreeSet<&str> = all
        .iter()
        .filter(|access| access.kind == "VIEW" && access.is_inherited && !access.can_read_in_flight)
        .filter(|access| access.role != PUBLIC && !access.is_api)
        .map(|access| access.role.as_str())
        .collect();
    roles.into_iter().map(move |role| {
        format!(
            "The role {role} may read outbox_in_flight or a view on it, but that also needs SELECT on its tables. \
             If the role may see all payloads, run as the owner: GRANT USAGE ON SCHEMA {schema} TO {role}; \
             GRANT SELECT ON {schema}.outbox_tasks, {schema}.outbox_claims TO {role};"
        )
    })
}

fn exposure(all: &[Access]) -> Option<String> {
    let mut roles = BTreeSet::new();
    let mut statements = BTreeSet::new();
    let mut grants: BTreeMap<&str, (BTreeSet<&str>, BTreeSet<&str>)> = BTreeMap::new();
    for access in all.iter().filter(|access| access.is_exposure()) {
        let role = access.role.as_str();
        roles.insert(role);
        statements.extend(access.memberships.iter().map(|group| format!("REVOKE {group} FROM {role};")));
        if access.memberships.is_empty() {
            let (objects, grantees) = grants.entry(access.kind.as_str()).or_default();
            objects.insert(access.object.as_str());
            grantees.insert(access.grantee.as_str());
        }
    }
    if roles.is_empty() {
        return None;
    }
    for (kind, (objects, grantees)) in grants {
        statements.insert(format!("REVOKE ALL ON {kind} {} FROM {};", list(objects), list(grantees)));
    }
    let audience = match roles.contains(PUBLIC) {
        true => "every role of the server",
        false => "the clients of a data API, such as Supabase's, Neon's or PostgREST",
    };
    Some(format!(
        "The outbox is open to {}, and therefore to {audience}. Unless you intend that, make sure that your \
         application and relays have grants of their own, and then run as the owner: {}",
        list(roles),
        statements.into_iter().collect::<Vec<_>>().join(" ")
    ))
}

fn list(names: BTreeSet<&str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}
