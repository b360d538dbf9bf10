//! Reading a whole body, bounded in bytes, in time, and by a memory budget.

use std::error::Error;
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use tokio::time::Instant;

use crate::memory::{BUFFER_BYTES, Exhausted, Intake, Pace, TooSlow};

type BoxError = Box<dyn Error + Send + Sync>;

/// Longest request of `DynamoDB`, which answers 413 to a longer one (guide: "Service, account, and table
/// quotas").
pub const REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Most bytes that are allocated for a body before it arrives, unless a budget has granted more. So a wrong `Content-Length` costs
/// no more memory than this.
const RESERVED_BYTES_MAX: usize = 64 * 1024;

/// Why a body could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// The body is longer than the caller allows: HTTP 413.
    #[error("body is larger than {limit_bytes} bytes")]
    TooLarge {
        /// The limit that was passed.
        limit_bytes: usize,
    },
    /// The peer did not send all of it before the deadline.
    #[error("body did not arrive in time")]
    TimedOut,
    /// The peer has stalled, or only trickles.
    #[error(transparent)]
    TooSlow(#[from] TooSlow),
    /// The budget has no space for the body.
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
    /// The connection broke, or the framing is wrong.
    #[error("body could not be read")]
    Broken(#[source] BoxError),
}

/// Up to this many times the limit, the rest of a refused body is read and thrown away. A client that is still
/// writing when the connection closes would see a reset instead of the answer.
const DISCARDED_LIMITS: usize = 2;

/// Reads `body` to its end. A body that arrived together with its head, as small ones do, is
/// returned without a copy and without a timer.
///
/// # Errors
/// [`BodyError`]. Afterwards the connection cannot be used any more, and hyper closes it.
pub async fn read_body<B>(
    body: B,
    limit_bytes: usize,
    deadline: Instant,
) -> Result<Bytes, BodyError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    Reader { body, limit_bytes, intake: None, pace: Pace::default() }.read(deadline).await
}

/// As [`read_body`], but it reserves memory for the body through `intake`, and gives up a peer that is too slow. While the budget
/// has no space, the body stays in the kernel's buffers.
///
/// # Errors
/// [`BodyError`].
pub async fn read_body_within<B>(
    body: B,
    limit_bytes: usize,
    deadline: Instant,
    intake: &Intake,
) -> Result<Bytes, BodyError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    Reader { body, limit_bytes, intake: Some(intake), pace: Pace::default() }.read(deadline).await
}

/// The variant for a client. It does not drain a refused body, because a server tolerates a reset.
pub(super) async fn read_answer<B>(
    body: B,
    limit_bytes: usize,
    deadline: Instant,
    intake: Option<&Intake>,
) -> Result<Bytes, BodyError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    Reader { body, limit_bytes, intake, pace: Pace::default() }.collect_until(deadline).await
}

struct Reader<'a, B> {
    body: B,
    limit_bytes: usize,
    intake: Option<&'a Intake>,
    pace: Pace,
}

impl<B> Reader<'_, B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    async fn read(&mut self, deadline: Instant) -> Result<Bytes, BodyError> {
        let result = self.collect_until(deadline).await;
        if let Err(BodyError::TooLarge { .. } | BodyError::Exhausted(_)) = &result {
            if let Some(intake) = self.intake {
                intake.release();
            }
            // The result does not matter: the answer is the same.
            drop(tokio::time::timeout_at(deadline, self.discard()).await);
        }
        result
    }

    async fn collect_until(&mut self, deadline: Instant) -> Result<Bytes, BodyError> {
        let mut reading = pin!(self.collect());
        if let Poll::Ready(result) = futures::poll!(reading.as_mut()) {
            return result;
        }
        tokio::time::timeout_at(deadline, reading).await.unwrap_or(Err(BodyError::TimedOut))
    }

    /// The bytes that the body says are still to come; 0 if it does not say.
    fn announced(&self) -> usize {
        usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX)
    }

    async fn collect(&mut self) -> Result<Bytes, BodyError> {
        let (announced, limit_bytes) = (self.announced(), self.limit_bytes);
        if announced > limit_bytes {
            return Err(BodyError::TooLarge { limit_bytes });
        }
        // A short body reserves when it is there, so a client that never sends it holds nothing.
        let mut first = None;
        if let Some(intake) = self.intake.filter(|_| announced > BUFFER_BYTES) {
            if intake.needs_start() {
                // This piece lies in the connection's buffer, so it takes no further memory.
                first = self.next_data().await?;
                intake.note_start(first.as_deref().unwrap_or_default());
            }
            intake.exactly(announced).await?;
        }
        if first.is_none() {
            first = self.next_data().await?;
        }
        let body = self.join_pieces(first, announced).await?;
        if let Some(intake) = self.intake {
            intake.exactly(body.len()).await?;
        }
        Ok(body)
    }

    async fn join_pieces(
        &mut self,
        first: Option<Bytes>,
        announced: usize,
    ) -> Result<Bytes, BodyError> {
        let limit_bytes = self.limit_bytes;
        let Some(first) = first else {
            return Ok(Bytes::new());
        };
        if first.len() > limit_bytes {
            return Err(BodyError::TooLarge { limit_bytes });
        }
        if self.body.is_end_stream() {
            return Ok(first);
        }
        let Some(second) = self.next_data().await? else {
            return Ok(first);
        };
        let trusted = if self.intake.is_some() { limit_bytes } else { RESERVED_BYTES_MAX };
        let mut whole = BytesMut::with_capacity(announced.min(trusted));
        whole.extend_from_slice(&first);
        drop(first);
        let mut next = Some(second);
        while let Some(data) = next {
            let arrived = whole.len().saturating_add(data.len());
            if arrived > limit_bytes {
                return Err(BodyError::TooLarge { limit_bytes });
            }
            if let Some(intake) = self.intake.filter(|_| arrived > announced) {
                intake.at_least(arrived, limit_bytes).await?;
            }
            whole.extend_from_slice(&data);
            // hyper reuses its buffer once the piece is freed.
            drop(data);
            next = self.next_data().await?;
        }
        Ok(whole.freeze())
    }

    /// Reads the rest, unless that is far too long.
    async fn discard(&mut self) {
        let mut left = self.limit_bytes.saturating_mul(DISCARDED_LIMITS);
        if self.announced() > left {
            return;
        }
        while let Ok(Some(data)) = self.next_data().await {
            match left.checked_sub(data.len()) {
                Some(less) => left = less,
                None => return,
            }
        }
    }

    /// The next piece of data; trailers are dropped.
    async fn next_data(&mut self) -> Result<Option<Bytes>, BodyError> {
        let Self { body, intake, pace, .. } = self;
        loop {
            let frame = std::future::poll_fn(|cx| {
                let frame = Pin::new(&mut *body).poll_frame(cx);
                frame.map_err(|error| BodyError::Broken(error.into()))
            });
            let frame = match intake {
                Some(intake) => pace.wait_for(frame, intake.reservation().budget()).await?,
                None => frame.await,
            };
            match frame.transpose()?.map(Frame::into_data) {
                None => return Ok(None),
                Some(Ok(data)) => {
                    pace.moved(data.len());
                    return Ok(Some(data));
                }
                Some(Err(_trailers)) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::convert::Infallible;
    use std::task::Context;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::memory::Budget;

    /// A body of given pieces; after them it ends, or hangs.
    struct Pieces {
        pieces: VecDeque<Bytes>,
        hangs: bool,
    }

    impl Pieces {
        fn new(pieces: &[Vec<u8>]) -> Self {
            let pieces = pieces.iter().cloned().map(Bytes::from).collect();
            Self { pieces, hangs: false }
        }
    }

    impl Body for Pieces {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _cx: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            match self.pieces.pop_front() {
                Some(piece) => Poll::Ready(Some(Ok(Frame::data(piece)))),
                None if self.hangs => Poll::Pending,
                None => Poll::Ready(None),
            }
        }
    }

    fn read(body: Pieces, limit: usize) -> Result<Bytes, BodyError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(async {
            read_body(body, limit, Instant::now() + Duration::from_secs(1)).await
        })
    }

    proptest! {
        #[test]
        fn a_body_within_the_limit_is_read_whole_and_one_over_it_is_refused(
            pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 0..6),
            limit in 0_usize..80,
        ) {
            let whole: Vec<u8> = pieces.concat();
            match read(Pieces::new(&pieces), limit) {
                Ok(bytes) => {
                    prop_assert!(whole.len() <= limit);
                    prop_assert_eq!(bytes, whole);
                }
                Err(BodyError::TooLarge { limit_bytes }) => {
                    prop_assert_eq!(limit_bytes, limit);
                    prop_assert!(whole.len() > limit);
                }
                Err(other) => prop_assert!(false, "unexpected error {other}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_of_unknown_length_reserves_as_it_grows_and_ends_with_its_real_cost() {
        let budget = Budget::new(64 << 20);
        let read = async |pieces: usize, hangs| {
            let body = Pieces { hangs, ..Pieces::new(&vec![vec![0; 1 << 16]; pieces]) };
            let intake = Intake::new(&budget.reservation(), 2);
            let deadline = Instant::now() + Duration::from_secs(60);
            let read = read_body_within(body, REQUEST_BYTES_MAX, deadline, &intake).await;
            read.map(|_| intake.reservation().bytes())
        };
        assert_eq!(read(16, false).await.unwrap(), 2 << 20);
        assert!(matches!(read(16, true).await, Err(BodyError::TooSlow(_))));
        let large = budget.reservation();
        assert!(large.try_reserve(40 << 20));
        assert_eq!(read(4, false).await.unwrap(), 1 << 19);
        assert!(matches!(read(16, false).await, Err(BodyError::Exhausted(_))));
        assert_eq!(budget.used_bytes(), large.bytes());
    }

    #[test]
    fn a_body_that_stops_coming_is_given_up_at_the_deadline() {
        for pieces in [vec![], vec![b"half".to_vec()], vec![b"a".to_vec(), b"b".to_vec()]] {
            let body = Pieces { hangs: true, ..Pieces::new(&pieces) };
            assert!(matches!(read(body, 100), Err(BodyError::TimedOut)));
        }
    }
}
