//! Answers hits of the native protocol in the loop that reads their connection (ADR 0094).

use bytes::{Buf as _, Bytes};
use stator_dax_codec::native::{Request, Scanner};
use stator_kit::memory::BUFFER_BYTES;
use tokio::time::Instant;

use super::Connection;
use super::reads::stored_answer;
use crate::operations::handling::Handling;

impl Connection<'_> {
    /// Consumes the request at the start of the buffer and returns its answer, if it is whole and a hit that needs no wait.
    /// Otherwise it has no effect.
    pub(super) fn hit(&mut self) -> Option<Bytes> {
        let (native, proxy) = (self.native, &self.native.clients.proxy);
        if self.buffer.len() > BUFFER_BYTES || proxy.records_hits() {
            return None;
        }
        // After an error the scanner starts again, so that the caller finds the same one.
        let frame = self
            .scanner
            .request(&self.buffer)
            .inspect_err(|_| self.scanner = Scanner::default())
            .ok()??;
        let operation = frame
            .method
            .operation()
            .filter(|operation| Handling::of(*operation) == Handling::Read)?;
        let now = Instant::now();
        let sender = self.authorized.confirmed_sender(now)?;
        let answer = {
            let Request::Data(mut data) = Request::read(&frame, &self.buffer).ok()? else {
                return None;
            };
            data.selects_always = self.selects_always;
            let request = data.as_read(&native.projections)?;
            self.clearances.renew(&proxy.policies, now);
            let content = proxy.hit(sender, &mut self.clearances, &request, now)?.content;
            let cost_bytes = content.cost_bytes();
            let has_memory = cost_bytes <= BUFFER_BYTES || self.hit_memory.try_reserve(cost_bytes);
            let answer = has_memory.then(|| stored_answer(&request, &content, self.maps));
            let Some(Some(Ok(answer))) = answer else {
                self.hit_memory.shrink_to(0);
                return None;
            };
            proxy.metrics.count_request(operation);
            proxy.count_hit(operation, &content);
            answer
        };
        self.buffer.advance(frame.length);
        Some(answer)
    }
}
