//! JSON pointers as Kubernetes reads them, which is more lenient than RFC 6901: an index can be negative and then counts from the end,
//! a `~` needs no escape, the text before the first `/` is ignored, and a missing field of an object reads as null.

use serde_json::{Map, Value};

/// What a pointer names. It need not exist, but its parent does.
pub enum Location<'a> {
    Field(&'a mut Map<String, Value>, String),
    Item(&'a mut Vec<Value>, String),
}

/// Why the last key of a pointer names nothing in its parent.
#[derive(Debug, thiserror::Error)]
pub enum PointerError {
    #[error("strconv.Atoi: parsing {0:?}: invalid syntax")]
    NotAnIndex(String),
    #[error("Unable to access invalid index: {0}: invalid index referenced")]
    IndexOutOfRange(isize),
    #[error("Unable to remove nonexistent key: {0}: missing value")]
    MissingKey(String),
}

/// The number of lists and maps around the value at a path.
pub fn depth(path: &str) -> usize {
    path.matches('/').count()
}

/// `None` if the parent is missing, or is neither an object nor a list.
pub fn locate<'a>(root: &'a mut Value, path: &str) -> Option<Location<'a>> {
    let mut keys = path.split_once('/')?.1.split('/').map(|key| key.replace("~1", "/").replace("~0", "~"));
    let last = keys.next_back()?;
    let mut parent = root;
    for key in keys {
        parent = match parent {
            Value::Object(fields) => fields.get_mut(&key)?,
            Value::Array(items) => {
                let position = position(&key, items.len()).ok()?;
                &mut items[position]
            }
            _ => return None,
        };
    }
    match parent {
        Value::Object(fields) => Some(Location::Field(fields, last)),
        Value::Array(items) => Some(Location::Item(items, last)),
        _ => None,
    }
}

/// Reads `key` as an index below `count`. A negative index counts from the end.
fn position(key: &str, count: usize) -> Result<usize, PointerError> {
    let index: isize = key.parse().map_err(|_| PointerError::NotAnIndex(key.to_owned()))?;
    let position = usize::try_from(index).ok().or_else(|| count.checked_add_signed(index));
    position.filter(|position| *position < count).ok_or(PointerError::IndexOutOfRange(index))
}

impl Location<'_> {
    pub fn get(&self) -> Result<&Value, PointerError> {
        match self {
            Self::Field(fields, key) => Ok(fields.get(key).unwrap_or(&Value::Null)),
            Self::Item(items, key) => Ok(&items[position(key, items.len())?]),
        }
    }

    pub fn replace(self, value: Value) -> Result<(), PointerError> {
        match self {
            Self::Field(fields, key) => drop(fields.insert(key, value)),
            Self::Item(items, key) => {
                let position = position(&key, items.len())?;
                items[position] = value;
            }
        }
        Ok(())
    }

    pub fn add(self, value: Value) -> Result<(), PointerError> {
        match self {
            Self::Field(fields, key) => drop(fields.insert(key, value)),
            Self::Item(items, key) if key == "-" => items.push(value),
            Self::Item(items, key) => items.insert(position(&key, items.len() + 1)?, value),
        }
        Ok(())
    }

    pub fn remove(self) -> Result<Value, PointerError> {
        match self {
            Self::Field(fields, key) => fields.remove(&key).ok_or(PointerError::MissingKey(key)),
            Self::Item(items, key) => Ok(items.remove(position(&key, items.len())?)),
        }
    }

    /// How many items an insertion or a removal here shifts.
    pub fn items_behind(&self) -> usize {
        match self {
            Self::Field(..) => 0,
            Self::Item(items, key) => position(key, items.len()).map_or(0, |position| items.len() - position),
        }
    }
}
