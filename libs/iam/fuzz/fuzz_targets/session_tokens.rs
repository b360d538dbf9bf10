//! Altered session tokens.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    stator_iam::fuzzing::session_tokens(data);
});
