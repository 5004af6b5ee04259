//! The wire format of protobuf.

/// Why a protobuf body was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtobufError {
    #[error("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")]
    Magic,
    #[error("the protobuf message breaks off or is malformed")]
    Malformed,
    #[error("protobuf is not supported for {kind} of {api_version}; send application/json")]
    Unsupported { api_version: String, kind: String },
    #[error("{0}")]
    Invalid(String),
}

#[derive(Clone, Copy, Debug)]
pub enum Number {
    Varint(u64),
    Fixed(u64),
}

/// The content of one field.
#[derive(Clone, Copy, Debug)]
pub enum Field<'a> {
    Number(Number),
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    pub fn bytes(self) -> Result<&'a [u8], ProtobufError> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Number(_) => Err(ProtobufError::Malformed),
        }
    }

    pub fn text(self) -> Result<String, ProtobufError> {
        self.bytes().map(trireme_text::unicode::to_text)
    }

    /// Negative numbers are written as their two's complement.
    pub fn integer(self) -> Result<i64, ProtobufError> {
        match self {
            Self::Number(Number::Varint(number)) => Ok(number.cast_signed()),
            _ => Err(ProtobufError::Malformed),
        }
    }

    pub fn double(self) -> Result<f64, ProtobufError> {
        match self {
            Self::Number(Number::Fixed(bits)) => Ok(f64::from_bits(bits)),
            _ => Err(ProtobufError::Malformed),
        }
    }
}

/// Reads the fields of one message.
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// The next field with its number; `None` at the end.
    pub fn field(&mut self) -> Result<Option<(u32, Field<'a>)>, ProtobufError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let tag = self.varint()?;
        let number = u32::try_from(tag >> 3).map_err(|_| ProtobufError::Malformed)?;
        let field = match tag & 7 {
            0 => Field::Number(Number::Varint(self.varint()?)),
            1 => Field::Number(Number::Fixed(self.fixed(8)?)),
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| ProtobufError::Malformed)?;
                Field::Bytes(self.take(length)?)
            }
            5 => Field::Number(Number::Fixed(self.fixed(4)?)),
            _ => return Err(ProtobufError::Malformed),
        };
        Ok(Some((number, field)))
    }

    /// The last field with a number in a message.
    pub fn find(message: &'a [u8], wanted: u32) -> Result<Option<Field<'a>>, ProtobufError> {
        let mut reader = Self::new(message);
        let mut found = None;
        while let Some((number, field)) = reader.field()? {
            if number == wanted {
                found = Some(field);
            }
        }
        Ok(found)
    }

    /// The bytes of such a field; empty if there is none.
    pub fn bytes_of(message: &'a [u8], number: u32) -> Result<&'a [u8], ProtobufError> {
        Self::find(message, number)?.map_or(Ok(&[]), Field::bytes)
    }

    /// The next number of a packed list.
    pub fn packed_item(&mut self) -> Result<Option<Field<'a>>, ProtobufError> {
        if self.rest.is_empty() { Ok(None) } else { Ok(Some(Field::Number(Number::Varint(self.varint()?)))) }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], ProtobufError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(ProtobufError::Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    fn fixed(&mut self, length: usize) -> Result<u64, ProtobufError> {
        let bytes = self.take(length)?;
        Ok(bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn varint(&mut self) -> Result<u64, ProtobufError> {
        let mut number = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(ProtobufError::Malformed)
    }
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

pub fn put_integer(out: &mut Vec<u8>, number: u32, value: i64) {
    put_varint(out, u64::from(number) << 3);
    put_varint(out, value.cast_unsigned());
}

pub fn put_double(out: &mut Vec<u8>, number: u32, value: f64) {
    put_varint(out, u64::from(number) << 3 | 1);
    out.extend_from_slice(&value.to_le_bytes());
}

/// Writes what comes before a string or a message of this length.
pub fn put_header(out: &mut Vec<u8>, number: u32, length: usize) {
    put_varint(out, u64::from(number) << 3 | 2);
    put_varint(out, length as u64);
}

pub fn put_bytes(out: &mut Vec<u8>, number: u32, bytes: &[u8]) {
    put_header(out, number, bytes.len());
    out.extend_from_slice(bytes);
}

pub fn put_message(out: &mut Vec<u8>, number: u32, put_fields: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    put_fields(out);
    let length = out.len() - start;
    put_header(out, number, length);
    // The length is only known now, so the header moves to the front.
    out[start..].rotate_left(length);
}
