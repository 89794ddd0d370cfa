//! The locks of all crates: those of `std`, without poisoning.
//!
//! A panic must not spread to each thread that shares a lock. `parking_lot` does not poison either,
//! but its locks are not `RefUnwindSafe`, and public types that contain a lock promise that trait.

use std::sync::{
    self, MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard, TryLockError, TryLockResult,
};

/// A lock for one thread at a time.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: ?Sized> Mutex<T> {
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the lock is taken, or if a thread has panicked with it: optional work
    /// should not touch a value that is half changed.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().ok()
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A lock for many readers, or one writer.
#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` instead of waiting.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        unless_taken(self.0.try_read())
    }

    /// Returns `None` instead of waiting.
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        unless_taken(self.0.try_write())
    }
}

fn unless_taken<G>(result: TryLockResult<G>) -> Option<G> {
    match result {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_leaves_the_locks_usable() {
        let (mutex, shared) = (Mutex::new(1), RwLock::new(2));
        let result = std::panic::catch_unwind(|| {
            let _guards = (mutex.lock(), shared.write());
            panic!("with both locks");
        });
        assert!(result.is_err() && mutex.try_lock().is_none());
        let reading = shared.try_read().expect("no writer");
        assert_eq!((*mutex.lock(), *reading), (1, 2));
        assert!(shared.try_write().is_none());
    }
}
