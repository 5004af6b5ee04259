//! The common range of scores.

/// The best score of a plugin, before its weight is applied.
pub const MAX_NODE_SCORE: i64 = 100;

/// Scales scores so that the highest becomes [`MAX_NODE_SCORE`].
pub fn normalize(scores: Vec<i64>) -> Vec<i64> {
    let highest = scores.iter().copied().max().unwrap_or(0);
    if highest <= 0 {
        return scores.iter().map(|_| 0).collect();
    }
    scores.into_iter().map(|score| score * MAX_NODE_SCORE / highest).collect()
}

/// As [`normalize`], for scores where less is better.
pub fn normalize_reversed(scores: Vec<i64>) -> Vec<i64> {
    normalize(scores).into_iter().map(|score| MAX_NODE_SCORE - score).collect()
}

/// Scales scores so that the lowest becomes 0 and the highest [`MAX_NODE_SCORE`].
pub fn normalize_range(scores: Vec<i64>) -> Vec<i64> {
    let lowest = scores.iter().copied().min().unwrap_or(0);
    normalize(scores.into_iter().map(|score| score - lowest).collect())
}

/// Converts numbers of pods into scores: the lowest number gets [`MAX_NODE_SCORE`]. `None` becomes 0.
pub fn normalize_spread(raw: &[Option<f64>]) -> Vec<i64> {
    let rounded = raw.iter().map(|score| score.map(|score| score.round() as i64));
    let lowest = rounded.clone().flatten().min().unwrap_or(0);
    let highest = rounded.clone().flatten().max().unwrap_or(0);
    let normalized = rounded.map(|score| match score {
        None => 0,
        Some(_) if highest == 0 => MAX_NODE_SCORE,
        Some(score) => MAX_NODE_SCORE * (highest + lowest - score) / highest,
    });
    normalized.collect()
}
