//! For tests that keep file and wire formats from changing: they compare the bytes of every variant of a type with those of a
//! release.
//!
//! [`Frozen`] is a file with bytes that a release has written. [`Frozen::hold`] creates a value of every variant of a type, by the
//! type's own `Deserialize`. It checks that the file has the bytes of each value, and that everything in the file can still be
//! read. So the test fails when a field is added, removed, widened or moved, or when a variant is inserted. A new variant at the end
//! needs a new line in the file, which the failure prints.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde::de::value::Error;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// Far more than any type has.
const SAMPLES_MAX: usize = 10_000;

/// The bytes that a release has written, in lines of `kind: variants = hex`.
#[derive(Clone, Debug)]
pub struct Frozen(pub String);

impl Frozen {
    /// Reads the file while the test runs, so that a new line in it needs no new build.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn read(path: &str) -> std::io::Result<Self> {
        std::fs::read_to_string(path).map(Self)
    }

    /// Checks every variant of `T` against the lines of `kind`, and checks that all these lines can still be read.
    ///
    /// # Errors
    /// What has changed, and the lines that are missing.
    pub fn hold<T: DeserializeOwned>(
        &self,
        kind: &str,
        encode: impl Fn(&T) -> Vec<u8>,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<(), String> {
        let lines = self.lines(kind);
        let mut problems = String::new();
        for (name, value) in samples::<T>() {
            let bytes = hex::encode(encode(&value));
            match lines.get(name.as_str()) {
                Some(frozen) if *frozen == bytes => {}
                Some(frozen) => {
                    let _never =
                        writeln!(problems, "changed:\n{kind}: {name} = {bytes}\nwas {frozen}");
                }
                None => {
                    let _never = writeln!(problems, "{kind}: {name} = {bytes}");
                }
            }
        }
        for (name, frozen) in lines {
            let read = hex::decode(frozen).ok().and_then(|bytes| decode(&bytes));
            if read.is_none_or(|value| hex::encode(encode(&value)) != frozen) {
                let _never = writeln!(problems, "no longer read: {kind}: {name}");
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    /// Checks the `bytes` of one value, for a format without serde.
    ///
    /// # Errors
    /// What has changed, or the line that is missing.
    pub fn hold_bytes(&self, kind: &str, name: &str, bytes: &[u8]) -> Result<(), String> {
        let bytes = hex::encode(bytes);
        match self.lines(kind).get(name) {
            Some(frozen) if *frozen == bytes => Ok(()),
            frozen => Err(format!("{kind}: {name} = {bytes}\nwas {frozen:?}")),
        }
    }

    fn lines(&self, kind: &str) -> BTreeMap<&str, &str> {
        let lines = self.0.lines().filter_map(|line| line.split_once(": "));
        let of_kind = lines.filter(|(found, _)| *found == kind);
        of_kind.filter_map(|(_, rest)| rest.split_once(" = ")).collect()
    }
}

/// Values of `T` that together have every variant of it and of the types inside it. Each is named by its variants. Its numbers are
/// near the largest of their type, so that a variable-length encoding shows their width, and all differ, to show their order.
fn samples<T: DeserializeOwned>() -> Vec<(String, T)> {
    let mut guide = Guide::default();
    let mut samples = Vec::new();
    loop {
        guide.chosen.clear();
        guide.numbers = 0;
        let value = T::deserialize(Sampler(&mut guide));
        assert!(value.is_ok(), "no sample: {:?}", value.err());
        let name = match guide.chosen.is_empty() {
            true => "value".to_owned(),
            false => guide.chosen.join("."),
        };
        samples.extend(value.ok().map(|value| (name, value)));
        if guide.is_done() {
            return samples;
        }
        assert!(samples.len() < SAMPLES_MAX, "a type without end");
    }
}

/// An enum: its name and the names of its variants.
type Kind = (&'static str, &'static [&'static str]);

/// Chooses the variants, so that each is chosen once.
#[derive(Default)]
struct Guide {
    /// For each variant, whether it and all variants inside it were chosen already.
    shown: BTreeMap<Kind, Vec<bool>>,
    /// The variants of the present value.
    chosen: Vec<&'static str>,
    /// For each enum around the present place, the enums inside it so far.
    met: Vec<BTreeSet<Kind>>,
    numbers: u8,
}

impl Guide {
    fn is_shown(&self, kind: &Kind) -> bool {
        let variants = self.shown.get(kind);
        variants.is_none_or(|variants| variants.iter().all(|shown| *shown))
    }

    fn is_done(&self) -> bool {
        self.shown.keys().all(|kind| self.is_shown(kind))
    }

    fn enter(&mut self, kind: Kind) -> usize {
        let shown = self.shown.entry(kind).or_default();
        shown.resize(kind.1.len(), false);
        let variant = shown.iter().position(|shown| !shown).unwrap_or(0);
        self.chosen.extend(kind.1.get(variant));
        self.met.push(BTreeSet::new());
        variant
    }

    fn leave(&mut self, kind: Kind, variant: usize) {
        let mut met = self.met.pop().unwrap_or_default();
        let all_below = met.iter().all(|below| self.is_shown(below));
        let variants = self.shown.entry(kind).or_default();
        if let Some(shown) = variants.get_mut(variant) {
            *shown |= all_below;
        }
        if let Some(around) = self.met.last_mut() {
            met.insert(kind);
            around.append(&mut met);
        }
    }

    fn number(&mut self) -> u8 {
        self.numbers = self.numbers.wrapping_add(1);
        self.numbers
    }
}

/// A deserializer without input, which invents the values.
struct Sampler<'g>(&'g mut Guide);

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ty;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(<$type>::MAX - <$type>::from(self.0.number()))
        })*
    };
}

impl<'de> Deserializer<'de> for Sampler<'_> {
    type Error = Error;

    numbers! {
        deserialize_u16 visit_u16 u16;
        deserialize_u32 visit_u32 u32;
        deserialize_u64 visit_u64 u64;
        deserialize_u128 visit_u128 u128;
        deserialize_i16 visit_i16 i16;
        deserialize_i32 visit_i32 i32;
        deserialize_i64 visit_i64 i64;
        deserialize_i128 visit_i128 i128;
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Error> {
        Err(Error::custom("a type that does not say what it is"))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(true)
    }

    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(self.0.number())
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i8(-1)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f32(f32::from(self.0.number()) + 0.5)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(f64::from(self.0.number()) + 0.5)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_char('c')
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(format!("s{}", self.0.number()))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_byte_buf(vec![0xb0, self.0.number()])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, 1))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, len))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, len))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(Elements(self.0, 1))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, fields.len()))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let variant = self.0.enter((name, variants));
        let value = visitor.visit_enum(Variant(&mut *self.0, variant))?;
        self.0.leave((name, variants), variant);
        Ok(value)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Error> {
        Err(Error::custom("a name where a value was expected"))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }
}

/// A number of elements, fields or entries.
struct Elements<'g>(&'g mut Guide, usize);

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(left) = self.1.checked_sub(1) else {
            return Ok(None);
        };
        self.1 = left;
        seed.deserialize(Sampler(self.0)).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.1)
    }
}

impl<'de> MapAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(Sampler(self.0))
    }
}

/// The variant that was chosen.
struct Variant<'g>(&'g mut Guide, usize);

impl<'de, 'g> EnumAccess<'de> for Variant<'g> {
    type Error = Error;
    type Variant = Sampler<'g>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self::Variant), Error> {
        let number = u32::try_from(self.1).unwrap_or(u32::MAX);
        let variant = seed.deserialize(IntoDeserializer::<Error>::into_deserializer(number))?;
        Ok((variant, Sampler(self.0)))
    }
}

impl<'de> VariantAccess<'de> for Sampler<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, len))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements(self.0, fields.len()))
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    enum Fruit {
        Apple,
        Pear { weight: u16, leaf: Option<Leaf> },
        Bag(Vec<Leaf>),
    }

    #[derive(Serialize, Deserialize)]
    enum Leaf {
        Green,
        Brown,
    }

    fn encode(fruit: &Fruit) -> Vec<u8> {
        serde_json::to_vec(fruit).unwrap()
    }

    fn decode(bytes: &[u8]) -> Option<Fruit> {
        serde_json::from_slice(bytes).ok()
    }

    #[test]
    fn every_variant_of_every_enum_is_shown_once() {
        let found: Vec<_> = samples::<Fruit>()
            .into_iter()
            .map(|(name, fruit)| format!("{name} {}", serde_json::to_string(&fruit).unwrap()))
            .collect();
        assert_eq!(
            found,
            [
                r#"Apple "Apple""#,
                r#"Pear.Green {"Pear":{"weight":65534,"leaf":"Green"}}"#,
                r#"Pear.Brown {"Pear":{"weight":65534,"leaf":"Brown"}}"#,
                r#"Bag.Green {"Bag":["Green"]}"#,
            ]
        );
    }

    #[test]
    fn what_is_missing_changed_or_no_longer_read_is_named() {
        let line = |name: &str, fruit: &str| format!("fruit: {name} = {}\n", hex::encode(fruit));
        let pear = |weight: u32| format!(r#"{{"Pear":{{"weight":{weight},"leaf":"Green"}}}}"#);
        let first = line("Apple", r#""Apple""#)
            + &line("Pear.Green", &pear(65_534))
            + &line("Pear.Brown", &pear(65_534).replace("Green", "Brown"));
        let bag = line("Bag.Green", r#"{"Bag":["Green"]}"#);
        let check = |lines: String| Frozen(lines).hold("fruit", encode, decode);
        assert_eq!(check(first.clone() + &bag), Ok(()));
        assert_eq!(check(first.clone()), Err(bag.clone()));
        let changed = check(first.replace(&hex::encode("65534"), &hex::encode("65533")) + &bag);
        assert!(changed.unwrap_err().starts_with("changed:\nfruit: Pear.Green"));
        let gone = check(first + &bag + &line("Plum", r#""Plum""#));
        assert_eq!(gone, Err("no longer read: fruit: Plum\n".to_owned()));
    }
}
