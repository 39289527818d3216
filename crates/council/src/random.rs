pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the system provided entropy at the start, so it still does")
}
