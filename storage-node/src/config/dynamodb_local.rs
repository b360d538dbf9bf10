//! Explains a command line that has arguments of DynamoDB Local, as the `command` of most compose files does.

/// Returns the flags of `dev` that stand for those of DynamoDB Local among `arguments`, as a message. `None` if there are none.
#[must_use]
pub fn explain_dynamodb_local(arguments: &[String]) -> Option<String> {
    let is_remote = arguments.iter().any(|argument| argument == "--allow-remote");
    let host = if is_remote { "0.0.0.0" } else { "127.0.0.1" };
    let mut lines = Vec::new();
    for (at, argument) in arguments.iter().enumerate() {
        let value = || arguments.get(at + 1).map_or("", String::as_str);
        let advice = match argument.as_str() {
            "-sharedDb" => "write --shared-db".to_owned(),
            "-inMemory" => "write --in-memory".to_owned(),
            "-port" => format!("write --listen {host}:{}", value()),
            "-dbPath" if is_remote => {
                "remove it with its value, and mount the volume on /data".to_owned()
            }
            "-dbPath" => format!("write --data-dir {}", value()),
            "-jar" | "-cors" => "remove it with its value".to_owned(),
            "-delayTransientStatuses" | "-disableTelemetry" | "-optimizeDbBeforeStartup" => {
                "remove it".to_owned()
            }
            other if other.starts_with("-Djava.") => "remove it".to_owned(),
            _ => continue,
        };
        lines.push(format!("\n  {argument}: {advice}"));
    }
    let heading = "these are arguments of DynamoDB Local, and `storage-node dev` has others:";
    (!lines.is_empty()).then(|| format!("{heading}{}\n", lines.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(line: &str) -> Option<String> {
        explain_dynamodb_local(&Vec::from_iter(line.split(' ').map(str::to_owned)))
    }

    #[test]
    fn each_argument_of_dynamodb_local_gets_its_equivalent() {
        let text =
            explained("dev --allow-remote -jar DynamoDBLocal.jar -sharedDb -port 8001 -dbPath .");
        let lines = Vec::from_iter(text.as_deref().unwrap().lines().skip(1).map(str::trim));
        let expected = [
            "-jar: remove it with its value",
            "-sharedDb: write --shared-db",
            "-port: write --listen 0.0.0.0:8001",
            "-dbPath: remove it with its value, and mount the volume on /data",
        ];
        assert_eq!(lines, expected);
        assert!(explained("dev -dbPath here").unwrap().contains("--data-dir here"));
        assert_eq!(explained("dev --shared"), None);
    }
}
