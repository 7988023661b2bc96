//! The workflow runner on a paused clock.

use tokio::sync::oneshot;

use super::*;

const DAY: Duration = Duration::from_hours(24);

/// A workflow whose steps each take as long as the function returns.
struct Scripted<F, const HAS_DEADLINE: bool>(F);

impl<F, const HAS_DEADLINE: bool> Workflow for Scripted<F, HAS_DEADLINE>
where
    F: FnMut(&mut Runner) -> Result<Duration, ApiError> + Send,
{
    const NAME: &'static str = "tests";
    const STEP_DEADLINE: Option<Duration> = if HAS_DEADLINE { Some(STEP_DEADLINE) } else { None };

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let duration = (self.0)(runner)?;
        sleep(duration).await;
        Ok(Wake::OnTrigger)
    }
}

async fn run_for_a_day<const HAS_DEADLINE: bool>(
    trigger: Trigger<'_>,
    step: impl FnMut(&mut Runner) -> Result<Duration, ApiError> + Send,
) {
    let (_sender, own) = watch::channel(());
    let writes = Writes { own, limit: DAY };
    timeout(DAY, drive(Scripted::<_, HAS_DEADLINE>(step), writes, trigger)).await.unwrap_err();
}

/// The receiver gets a value if the transfer completes, and an error if it is cancelled.
fn start_transfer(runner: &mut Runner, duration: Duration) -> oneshot::Receiver<()> {
    let (done, result) = oneshot::channel();
    let transfer = async move {
        sleep(duration).await;
        let _ = done.send(());
    };
    runner.spawn("transfer", Box::pin(transfer));
    result
}

#[tokio::test(start_paused = true)]
async fn a_stuck_or_failed_step_is_repeated() {
    let mut steps = 0;
    run_for_a_day::<true>(Trigger::None, |_| {
        steps += 1;
        match steps {
            1 => Ok(2 * DAY),
            2 => Err(ApiError::conflict("busy")),
            _ => Ok(STEP_DEADLINE / 2),
        }
    })
    .await;
    assert_eq!(steps, 3);
}

#[tokio::test(start_paused = true)]
async fn a_step_without_a_deadline_is_not_cancelled() {
    let mut steps = 0;
    run_for_a_day::<false>(Trigger::None, |_| {
        steps += 1;
        Ok(DAY / 2)
    })
    .await;
    assert_eq!(steps, 1);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_outlives_the_deadline_of_its_step_but_not_its_workflow() {
    for (duration, completes) in [(DAY / 2, true), (2 * DAY, false)] {
        let mut transfer = None;
        run_for_a_day::<true>(Trigger::None, |runner| {
            transfer.get_or_insert_with(|| start_transfer(runner, duration));
            Ok(2 * DAY)
        })
        .await;
        assert_eq!(transfer.unwrap().await.is_ok(), completes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_task_keeps_its_key_until_it_has_stopped() {
    let mut runner = Runner::new();
    let first = start_transfer(&mut runner, DAY);
    runner.cancel("transfer");
    assert!(runner.is_running("transfer"));
    let overlapping = start_transfer(&mut runner, DAY);
    first.await.unwrap_err();
    overlapping.await.unwrap_err();
    assert_eq!(runner.running_count(), 0);
    start_transfer(&mut runner, DAY).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_trigger_during_a_step_causes_another() {
    let notify = Notify::new();
    let changed = watch::Sender::new(());
    for trigger in [Trigger::Notified(&notify), Trigger::Changed(changed.subscribe())] {
        let mut steps = 0;
        run_for_a_day::<true>(trigger, |_| {
            steps += 1;
            if steps == 1 {
                notify.notify_one();
                changed.send_replace(());
            }
            Ok(Duration::from_secs(1))
        })
        .await;
        assert_eq!(steps, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn periodic_work_is_due_once_per_interval_unless_postponed() {
    let sweep = Periodic { name: "sweep", first_after: DAY, min_interval: 2 * DAY };
    let mut runner = Runner::new();
    let mut days = Vec::new();
    for day in 0..8 {
        if day == 4 {
            runner.postpone(sweep);
        }
        if runner.take_due(sweep) {
            days.push(day);
        }
        sleep(DAY).await;
    }
    assert_eq!(days, [1, 3, 6]);
}
