//! How the nodes of a local cluster share the machine's cores.
//!
//! By default, a thread that is woken by a message may take the core from the sender, and each
//! handles only a few requests before it sleeps again. With Linux's policy `SCHED_BATCH`, it takes
//! an idle core or waits, so busy nodes work in larger batches.

/// Gives the processes that this thread starts the policy `SCHED_BATCH`, unless the user has chosen
/// a policy or a nice value.
#[cfg(target_os = "linux")]
pub(super) fn use_batch_policy() {
    use thread_priority::NormalThreadSchedulePolicy::{Batch, Other};
    use thread_priority::ThreadSchedulePolicy::Normal;
    use thread_priority::{ThreadPriority, thread_native_id};

    /// The priority that `thread_priority` converts to the nice value 0.
    const NICE_ZERO: u8 = 47;

    if thread_priority::thread_schedule_policy() == Ok(Normal(Other))
        && rustix::process::getpriority_process(None) == Ok(0)
        && let Ok(priority) = NICE_ZERO.try_into().map(ThreadPriority::Crossplatform)
    {
        // A sandbox may refuse this, which only costs speed.
        let _ = thread_priority::set_thread_priority_and_policy(
            thread_native_id(),
            priority,
            Normal(Batch),
        );
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) const fn use_batch_policy() {}
