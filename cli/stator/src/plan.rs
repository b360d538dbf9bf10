//! `stator plan`: capacity units and nodes for a load. It calls nothing.

mod estimate;

use std::process::ExitCode;

use anyhow::Result;

use self::estimate::{Plan, Units};
use crate::config::{Output, PlanOptions};
use crate::output::{counted, grid, print, print_json, size};

pub(crate) async fn run(options: &PlanOptions) -> Result<ExitCode> {
    let plan = Plan::of(options)?;
    match options.output {
        Output::Table => print(&text(&plan, options)).await?,
        Output::Json => print_json(&plan).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn text(plan: &Plan, options: &PlanOptions) -> String {
    let Units {
        write,
        transactional_write,
        index_write,
        eventual_read,
        strong_read,
        transactional_read,
    } = plan.capacity_units;
    let mut units = vec![
        ("writes", write, "WCU"),
        ("writes in transactions", transactional_write, "WCU"),
        ("eventually consistent reads", eventual_read, "RCU"),
        ("strongly consistent reads", strong_read, "RCU"),
        ("reads in transactions", transactional_read, "RCU"),
    ];
    if options.indexes > 0 {
        units.insert(2, ("writes of each global index", index_write, "WCU"));
    }
    let units =
        units.iter().map(|(what, units, name)| [format!("  {what}"), format!("{units} {name}")]);
    let mut text = format!("Capacity units\n{}", grid(&[], units));
    let cluster = &plan.cluster;
    text += &format!(
        "\nCluster\n  {}, {} in each of 3 racks, because of {}\n  each with {}, {} of memory and {} of disk\n",
        counted(cluster.nodes, "node"),
        cluster.nodes / 3,
        cluster.decided_by,
        counted(cluster.node_processors, "processor"),
        size(cluster.node_memory_bytes),
        size(cluster.node_disk_bytes),
    );
    for (heading, lines) in [("Warnings", &plan.warnings), ("Assumptions", &plan.assumptions)] {
        if !lines.is_empty() {
            text += &format!("\n{heading}\n");
            text.extend(lines.iter().map(|line| format!("  - {line}\n")));
        }
    }
    text
}
