//! Lists in configuration files, where a single item needs no brackets.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, Deserialize, Deserializer, IntoDeserializer, SeqAccess, Visitor};
use toml::Spanned;

/// A list of strings or numbers, with the place of each. `key = "a"` means `key = ["a"]`.
#[derive(Debug)]
pub struct List<T>(Spanned<Vec<Spanned<T>>>);

impl<T> List<T> {
    /// The items without their spans.
    pub fn into_items(self) -> Vec<T> {
        self.0.into_inner().into_iter().map(Spanned::into_inner).collect()
    }
}

impl<T> Deref for List<T> {
    type Target = Spanned<Vec<Spanned<T>>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = Spanned::<Written<T>>::deserialize(deserializer)?;
        let span = written.span();
        let items = match written.into_inner() {
            Written::One(item) => vec![Spanned::new(span.clone(), item)],
            Written::Many(items) => items,
        };
        Ok(Self(Spanned::new(span, items)))
    }
}

enum Written<T> {
    One(T),
    Many(Vec<Spanned<T>>),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Written<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(WrittenVisitor(PhantomData))
    }
}

struct WrittenVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for WrittenVisitor<T> {
    type Value = Written<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one value, or a list in [ ]")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Written<T>, E> {
        T::deserialize(text.into_deserializer()).map(Written::One)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Written<T>, E> {
        T::deserialize(number.into_deserializer()).map(Written::One)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Written<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items)).map(Written::Many)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::source::Source;
    use super::*;

    #[test]
    fn one_item_needs_no_brackets() {
        let mut lists: BTreeMap<String, List<u8>> =
            Source::new("f.toml", "a = 7\nb = [8, 9]").parse().unwrap();
        assert_eq!(lists["a"].get_ref()[0].span(), 4..5);
        assert_eq!(lists.remove("a").unwrap().into_items(), [7]);
        assert_eq!(lists.remove("b").unwrap().into_items(), [8, 9]);
    }
}
