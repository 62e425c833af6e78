"""Optuna, a search for hyperparameters: threads share one study through SQLAlchemy's pool"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import optuna
from checks import URL, check, equal, run_plainly
from optuna.trial import TrialState

WORKERS, TRIALS = 6, 60

optuna.logging.set_verbosity(optuna.logging.ERROR)
# Fewer connections than workers, so that each one passes from thread to thread.
storage = optuna.storages.RDBStorage(URL.replace("postgresql:", "postgresql+psycopg:"),
                                     engine_kwargs={"pool_size": 3, "max_overflow": 0, "pool_timeout": 120})


def objective(trial: optuna.Trial) -> float:
    x = trial.suggest_float("x", -10, 10)
    trial.set_user_attr("square", x * x)
    trial.report(abs(x), step=0)
    return (x - 2) ** 2


def study_named(name: str) -> optuna.Study:
    sampler = optuna.samplers.RandomSampler()
    return optuna.create_study(study_name=name, storage=storage, sampler=sampler, load_if_exists=True)


@check
def workers_that_create_one_study_get_the_same(_):
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(study_named, ["shared"] * WORKERS))
    equal(optuna.get_all_study_names(storage), ["shared"])


@check
def concurrent_trials_have_distinct_numbers_and_all_their_values(_):
    study_named("shared").optimize(objective, n_trials=TRIALS, n_jobs=WORKERS)
    trials = study_named("shared").trials
    equal(sorted(trial.number for trial in trials), list(range(TRIALS)))
    for trial in trials:
        x = trial.params["x"]
        equal((trial.state, trial.value, trial.user_attrs, trial.intermediate_values),
              (TrialState.COMPLETE, (x - 2) ** 2, {"square": x * x}, {0: abs(x)}))
    equal(study_named("shared").best_value, min(trial.value for trial in trials))


@check
def each_queued_trial_goes_to_one_worker(_):
    study = study_named("queued")
    for x in range(-10, 10):
        study.enqueue_trial({"x": x})
    runs = []

    def counted(trial: optuna.Trial) -> float:
        runs.append(trial.suggest_float("x", -10, 10))
        return objective(trial)

    study.optimize(counted, n_trials=20, n_jobs=WORKERS)
    equal(Counter(runs), Counter(range(-10, 10)))


@check
def a_deleted_study_takes_its_trials(_):
    optuna.delete_study(study_name="shared", storage=storage)
    equal([(summary.study_name, summary.n_trials) for summary in optuna.get_all_study_summaries(storage)],
          [("queued", 20)])


run_plainly()
