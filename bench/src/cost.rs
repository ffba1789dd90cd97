//! Measures the throughput, CPU time and WAL volume of a benchmark run.

use std::collections::HashMap;
use std::fmt::Display;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use outbox_tests::process::{Relay, cpu_time};
use rustix::process::Pid;
use sqlx::{Connection, PgConnection};

use crate::engine::Server;
use crate::report::Report;

/// The throughput and resource usage of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// Events per second.
    pub(crate) rate: f64,
    /// The CPU time of this process and its finished child processes (such as the relay), in microseconds per
    /// event.
    client_cpu: f64,
    /// The PostgreSQL server's resource usage, or `None` on SQLite.
    server: Option<ServerCost>,
    /// The broker's CPU time, in microseconds per event.
    broker_cpu: Option<f64>,
    /// The CPU time of the source's server, in microseconds per event.
    pub(crate) source_cpu: Option<f64>,
}

#[derive(Clone, Copy, Debug)]
struct ServerCost {
    /// CPU microseconds per event.
    cpu: f64,
    /// WAL bytes per event.
    wal: f64,
}

/// Measures resource usage between [`Meter::start`] and [`Meter::stop`].
pub(crate) struct Meter {
    start: Instant,
    client_cpu: Duration,
    /// This process, and the children that may still run at the end.
    clients: Vec<Pid>,
    server: Option<(Duration, i64)>,
    /// The broker's processes and their CPU time at the start of the measurement.
    broker: Option<(Vec<Pid>, Duration)>,
}

impl Meter {
    pub(crate) async fn start(server: &Server) -> Result<Self> {
        let used = server_usage(server).await?;
        let clients = vec![rustix::process::getpid()];
        Ok(Self {
            server: used,
            client_cpu: cpu_time(&clients)?,
            clients,
            broker: None,
            start: Instant::now(),
        })
    }

    /// Includes the CPU time of the given broker processes in the measurement.
    pub(crate) fn with_broker(mut self, processes: &[Pid]) -> Result<Self> {
        if !processes.is_empty() {
            self.broker = Some((processes.to_vec(), cpu_time(processes)?));
        }
        Ok(self)
    }

    /// Includes children that were started after the meter, even if they still run at its end.
    pub(crate) fn with_children(mut self, children: &[Relay]) -> Self {
        self.clients.extend(children.iter().filter_map(|child| Pid::from_raw(child.pid().cast_signed())));
        self
    }

    /// Ends the measurement and returns the cost per event.
    pub(crate) async fn stop(self, server: &Server, events: u64) -> Result<Cost> {
        let elapsed = self.start.elapsed();
        let client_cpu = cpu_time(&self.clients)? - self.client_cpu;
        let broker_cpu = self.broker.map(|(pids, cpu)| anyhow::Ok(cpu_time(&pids)? - cpu)).transpose()?;
        let events = events as f64;
        let used =
            self.server.zip(server_usage(server).await?).map(|((cpu, wal), (cpu_now, wal_now))| ServerCost {
                cpu: (cpu_now - cpu).as_secs_f64() * 1e6 / events,
                wal: (wal_now - wal) as f64 / events,
            });
        Ok(Cost {
            rate: events / elapsed.as_secs_f64(),
            client_cpu: client_cpu.as_secs_f64() * 1e6 / events,
            server: used,
            broker_cpu: broker_cpu.map(|cpu| cpu.as_secs_f64() * 1e6 / events),
            source_cpu: None,
        })
    }
}

/// The CPU time of each thread in nanoseconds, by thread id. The totals of a process are too coarse, at 10 ms.
pub(crate) struct CpuTimes(HashMap<i64, u64>);

impl CpuTimes {
    pub(crate) fn read(processes: &[impl Display]) -> Self {
        // Ignore read errors, because a process or thread may have exited since it was listed.
        let threads =
            processes.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        let times = threads.filter_map(|thread| {
            let statistics = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name().to_str()?.parse().ok()?, statistics.split(' ').next()?.parse().ok()?))
        });
        Self(times.collect())
    }

    /// Returns one total for `parent`, the children for whose id `keep` returns true, and those that have exited.
    pub(crate) fn total_with_children(parent: i32, keep: impl Fn(i64) -> bool) -> Result<Self> {
        loop {
            let exited = exited_children_nanos(parent)?;
            let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
            let running = Self::read(&format!("{parent} {children}").split_whitespace().collect::<Vec<_>>());
            // A child that exits between these reads would be left out.
            if exited == exited_children_nanos(parent)? {
                let total = exited + running.filter(keep).0.values().sum::<u64>();
                return Ok(Self(HashMap::from([(parent.into(), total)])));
            }
        }
    }

    /// Keeps the threads for whose id `keep` returns true.
    pub(crate) fn filter(mut self, keep: impl Fn(i64) -> bool) -> Self {
        self.0.retain(|&thread, _| keep(thread));
        self
    }

    /// Returns the time that the remaining threads have used, or `None` if there are none.
    pub(crate) fn seconds_since(&self, before: &Self) -> Option<f64> {
        let used =
            self.0.iter().map(|(thread, time)| time.saturating_sub(*before.0.get(thread).unwrap_or(&0)));
        (!self.0.is_empty()).then(|| Duration::from_nanos(used.sum()).as_secs_f64())
    }
}

/// Returns the sum of `cutime` and `cstime`, which have a resolution of 10 ms.
fn exited_children_nanos(parent: i32) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{parent}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("cannot parse /proc/PID/stat")?;
    let ticks = fields.split_whitespace().skip(13).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(ticks * (1_000_000_000 / rustix::param::clock_ticks_per_second()))
}

/// Returns the ids of this process's running children.
pub(crate) fn children() -> Result<Vec<Pid>> {
    let mut children = Vec::new();
    for thread in fs::read_dir("/proc/self/task")? {
        // Ignore read errors, because the thread may have exited since it was listed.
        let pids = fs::read_to_string(thread?.path().join("children")).unwrap_or_default();
        children.extend(pids.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)));
    }
    Ok(children)
}

/// Returns the PostgreSQL server's total CPU time and current WAL position, or `None` on SQLite.
async fn server_usage(server: &Server) -> Result<Option<(Duration, i64)>> {
    let Server::Postgres(server) = server else { return Ok(None) };
    let mut db = PgConnection::connect(&server.url("postgres")).await?;
    let wal = "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint";
    let wal = sqlx::query_scalar(wal).fetch_one(&mut db).await?;
    db.close().await?;
    Ok(Some((server.cpu_time()?, wal)))
}

/// Returns the throughput of each run.
pub(crate) fn rates(costs: &[Cost]) -> Vec<f64> {
    costs.iter().map(|cost| cost.rate).collect()
}

/// Returns the PostgreSQL server's CPU time per event in each run, or nothing on SQLite.
pub(crate) fn database_cpu(costs: &[Cost]) -> Vec<f64> {
    costs.iter().filter_map(|cost| Some(cost.server?.cpu)).collect()
}

/// Returns the CPU time per event of the source's server in each run, or nothing without `--source`.
pub(crate) fn source_cpu(costs: &[Cost]) -> Vec<f64> {
    costs.iter().filter_map(|cost| cost.source_cpu).collect()
}

/// Adds the throughput and resource usage of one variant to the report.
pub(crate) fn describe(report: &mut Report, name: &str, costs: &[Cost]) {
    report.line(name, "events/s", rates(costs));
    let client_cpu = costs.iter().map(|cost| cost.client_cpu).collect();
    report.line(format!("{name}: process CPU"), "µs/event", client_cpu);
    report.line(format!("{name}: database CPU"), "µs/event", database_cpu(costs));
    report.line(format!("{name}: source CPU"), "µs/event", source_cpu(costs));
    let wal = costs.iter().filter_map(|cost| Some(cost.server?.wal)).collect();
    report.line(format!("{name}: WAL"), "bytes/event", wal);
    let broker_cpu = costs.iter().filter_map(|cost| cost.broker_cpu).collect();
    report.line(format!("{name}: broker CPU"), "µs/event", broker_cpu);
}

/// PostgreSQL's update statistics for a table.
pub(crate) struct TableStats {
    /// The fraction of updates that were heap-only (HOT), meaning that they changed no index.
    pub(crate) hot: f64,
    /// The number of dead rows that autovacuum has not removed yet.
    pub(crate) dead: f64,
}

/// Returns the statistics for `outbox_tasks`. Waits for other sessions to disconnect first, so that their
/// changes are counted.
pub(crate) async fn table_stats(url: &str) -> Result<TableStats> {
    let mut db = PgConnection::connect(url).await?;
    let others = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                  AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
    let ended = async {
        while sqlx::query_scalar::<_, i64>(others).fetch_one(&mut db).await? > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(30), ended)
        .await
        .context("timed out waiting for other sessions to disconnect")??;
    let sql = "SELECT n_tup_hot_upd::float8 / greatest(n_tup_upd, 1), n_dead_tup::float8 \
                   FROM pg_stat_user_tables WHERE relname = 'outbox_tasks'";
    let (hot, dead) = sqlx::query_as(sql).fetch_one(&mut db).await?;
    Ok(TableStats { hot, dead })
}
