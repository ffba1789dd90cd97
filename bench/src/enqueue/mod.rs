//! The `enqueue` benchmark: measures how much writing an event adds to an application's transaction.
//!
//! It covers a single producer, concurrent producers and batch inserts.

pub(crate) mod application;
mod concurrent;

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result};

use self::application::{AppConnection, Load, WriteMethod};
use crate::engine::{Engine, Server};
use crate::report::Report;

const BATCH_SIZES: [usize; 4] = [1, 10, 100, 1000];

pub(crate) async fn run(engine: Engine, load: Load) -> Result<Report> {
    let server = Server::start(engine)?;
    let mut report = Report::new(format!(
        "{engine:?}: payload {} B, one connection, {} runs of {} transactions or {} events",
        load.payload, load.runs, load.transactions, load.events
    ));
    for flushed in [true, false] {
        transactions(&mut report, &server, &load, flushed).await?;
    }
    concurrent::run(&mut report, &server, load).await?;
    batches(&mut report, &server, &load).await?;
    Ok(report)
}

async fn transactions(report: &mut Report, server: &Server, load: &Load, flushed: bool) -> Result<()> {
    let database = server.fresh_database().await?;
    let mut db = AppConnection::prepare(server.engine(), &database.url, flushed).await?;
    let methods = WriteMethod::all(server.engine());
    let backend_pid = db.backend_pid().await?;
    let mut times = vec![(Vec::new(), Vec::new()); methods.len()];
    let mut order = 0;
    // Round 0 is a warm-up and is not recorded.
    for round in 0..=load.runs {
        for ((times_us, cpu_us), method) in times.iter_mut().zip(&methods) {
            let (start, used) = (Instant::now(), backend_pid.map(cpu_ns).transpose()?);
            for _ in 0..load.transactions {
                order += 1;
                db.transaction(order, *method, load).await?;
            }
            let elapsed_us = start.elapsed().as_secs_f64() * 1e6 / f64::from(load.transactions);
            let now_used = backend_pid.map(cpu_ns).transpose()?;
            if round > 0 {
                times_us.push(elapsed_us);
                cpu_us.extend(
                    now_used
                        .zip(used)
                        .map(|(now, then)| (now - then) / 1000.0 / f64::from(load.transactions)),
                );
            }
        }
    }
    let durability = db.durability_label(flushed);
    for ((times_us, cpu_us), method) in times.iter().zip(&methods) {
        report.line(format!("{}, {durability}", method.name()), "µs/transaction", times_us.clone());
        report.line(
            format!("{}, {durability}: database CPU", method.name()),
            "µs/transaction",
            cpu_us.clone(),
        );
    }
    // On PostgreSQL, compare server CPU time, because elapsed time is dominated by network round trips.
    let costs: Vec<&Vec<f64>> = times
        .iter()
        .map(|(times_us, cpu_us)| if backend_pid.is_some() { cpu_us } else { times_us })
        .collect();
    let added = |index: usize| -> Vec<f64> {
        costs[index].iter().zip(costs[0]).map(|(with, without)| with - without).collect()
    };
    for (index, method) in methods.iter().enumerate().skip(2) {
        report.ratio(
            format!("{}, {durability}: overhead relative to textbook", method.name()),
            &added(index),
            &added(1),
        );
    }
    Ok(())
}

/// Returns the CPU time of a process in nanoseconds.
fn cpu_ns(pid: i32) -> Result<f64> {
    let path = format!("/proc/{pid}/schedstat");
    let text = fs::read_to_string(&path).with_context(|| path.clone())?;
    text.split(' ').next().and_then(|field| field.parse().ok()).with_context(|| format!("{path}: {text}"))
}

async fn batches(report: &mut Report, server: &Server, load: &Load) -> Result<()> {
    let database = server.fresh_database().await?;
    let mut db = AppConnection::prepare(server.engine(), &database.url, true).await?;
    for size in BATCH_SIZES {
        let transactions = (load.events / size).max(1);
        let (mut single, mut batch) = (Vec::new(), Vec::new());
        for round in 0..=load.runs {
            for (rates, use_enqueue_all) in [(&mut single, false), (&mut batch, true)] {
                let start = Instant::now();
                for _ in 0..transactions {
                    db.batch(size, use_enqueue_all, load).await?;
                }
                if round > 0 {
                    rates.push((transactions * size) as f64 / start.elapsed().as_secs_f64());
                }
            }
        }
        report.ratio(format!("{size} per transaction: enqueue_all / enqueue"), &batch, &single);
        report.line(format!("{size} per transaction: enqueue"), "events/s", single);
        report.line(format!("{size} per transaction: enqueue_all"), "events/s", batch);
    }
    Ok(())
}
