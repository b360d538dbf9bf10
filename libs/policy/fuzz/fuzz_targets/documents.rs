//! Policy documents of each kind, parsed, evaluated and explained.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    stator_policy::fuzzing::documents(data);
});
