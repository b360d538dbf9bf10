//! Sends a large file in parts, so that a failure on the way costs a part and not the file.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};

/// All services take parts of 5 MiB and more, and some want them to be equal.
const PART_BYTES: usize = 8 * 1024 * 1024;
const PARTS_AT_ONCE: usize = 4;
/// For the removal of parts that lead to nothing.
pub(super) const ABORT_TIME: Duration = Duration::from_secs(10);

/// Whether a file of this size goes in parts.
pub(super) fn is_large(size_bytes: usize) -> bool {
    size_bytes > 2 * PART_BYTES
}

/// Sends `body` within `time`. If that fails, the parts that have arrived are removed.
///
/// # Cancel safety
/// A future that is dropped leaves its parts behind, as a crash does. They cost money until the bucket's lifecycle removes them.
pub(super) async fn in_parts(
    client: &dyn ObjectStore,
    path: &Path,
    body: &Bytes,
    time: Duration,
) -> object_store::Result<()> {
    let mut upload = client.put_multipart(path).await?;
    let parts = (0..body.len()).step_by(PART_BYTES);
    let parts = parts.map(|from| body.slice(from..body.len().min(from + PART_BYTES)));
    let parts: Vec<_> = parts.map(|part| upload.put_part(part.into())).collect();
    let whole = async {
        let sent = futures::stream::iter(parts).buffer_unordered(PARTS_AT_ONCE);
        sent.try_for_each(|()| async { Ok(()) }).await?;
        upload.complete().await.map(|_| ())
    };
    let outcome = tokio::time::timeout(time, whole).await.unwrap_or_else(|_| {
        let source = format!("an upload of {} bytes took more than {time:?}", body.len()).into();
        Err(object_store::Error::Generic { store: "upload", source })
    });
    if outcome.is_err() {
        let aborted = tokio::time::timeout(ABORT_TIME, upload.abort()).await;
        if !matches!(aborted, Ok(Ok(()))) {
            tracing::warn!(%path, "parts of a failed upload stay in the backup store until a lifecycle rule removes them");
        }
    }
    outcome
}
