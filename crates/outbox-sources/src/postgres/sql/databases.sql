-- Lists the databases that can be tenants. It omits those of hosting providers, and one whose DROP was interrupted.
SELECT datname AS name FROM pg_database
WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2
    AND datname NOT IN ('rdsadmin', 'cloudsqladmin', 'alloydbadmin', 'alloydbmetadata', 'azure_maintenance', 'azure_sys')
