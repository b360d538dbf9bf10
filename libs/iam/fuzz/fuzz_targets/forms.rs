//! Calls of IAM and STS, parsed and executed.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    stator_iam::fuzzing::forms(data);
});
