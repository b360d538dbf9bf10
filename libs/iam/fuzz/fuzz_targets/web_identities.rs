//! Key sets and web identity tokens.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    stator_iam::fuzzing::web_identities(data);
});
