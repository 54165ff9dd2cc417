"""Optuna looks for hyperparameters; each trial is a task that one agent does and others check.

A trial gives a count, not a loss: the last bits of floats differ between processors, and a result
that differs is taken for a lie.
"""

import json

import optuna
from owners import rivals
from sklearn.datasets import load_digits
from sklearn.svm import SVC

import econode

ROUNDS, AT_ONCE = 4, 6
SPACE = {
    "C": optuna.distributions.FloatDistribution(1e-2, 1e2, log=True),
    "gamma": optuna.distributions.FloatDistribution(1e-6, 1e-1, log=True),
}


@econode.capability(verification="exact", sample=b'{"C": 1, "gamma": 0.001}')
def count_mistakes(text: str) -> str:
    """Of every second image, how many an SVC with these C and gamma misreads."""
    given, (images, digits) = json.loads(text), load_digits(return_X_y=True)
    model = SVC(C=given["C"], gamma=given["gamma"]).fit(images[::2], digits[::2])
    return str((model.predict(images[1::2]) != digits[1::2]).sum())


def offer(owner):
    return [count_mistakes]


def main():
    optuna.logging.set_verbosity(optuna.logging.WARNING)
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=0, n_startup_trials=6))
    with rivals(3, offer, "count-mistakes") as node:
        for _ in range(ROUNDS):
            trials = [study.ask(SPACE) for _ in range(AT_ONCE)]
            inputs = [json.dumps(trial.params) for trial in trials]
            for done in node.map("count-mistakes", inputs, budget=100):
                try:
                    study.tell(trials[done.number], int(done.result))
                except econode.TaskFailed as error:
                    print("a trial failed:", error)
                    study.tell(trials[done.number], state=optuna.trial.TrialState.FAIL)
            print(f"after {len(study.trials)} trials: {study.best_value:.0f} mistakes")
    print("best:", json.dumps(study.best_params))


if __name__ == "__main__":
    main()
