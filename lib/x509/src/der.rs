//! Small helpers that write DER.

pub fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|list| {
            for element in elements {
                list.next().write_der(element);
            }
        });
    })
}

pub fn bit_string(bytes: &[u8]) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_bitvec_bytes(bytes, bytes.len() * 8))
}

/// Converts an ECDSA signature to its two numbers side by side, each `number_bytes` long.
pub fn ecdsa_to_fixed(signature: &[u8], number_bytes: usize) -> Option<Vec<u8>> {
    let numbers = yasna::parse_der(signature, |list| list.collect_sequence_of(|number| number.read_bigint_bytes())).ok()?;
    let mut fixed = Vec::new();
    for (number, _) in &numbers {
        let digits = number.strip_prefix(&[0]).unwrap_or(number);
        fixed.resize(fixed.len() + number_bytes.checked_sub(digits.len())?, 0);
        fixed.extend(digits);
    }
    Some(fixed)
}
