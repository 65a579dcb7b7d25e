# ---
# jupyter:
#   jupytext:
#     text_representation:
#       extension: .py
#       format_name: percent
#   kernelspec:
#     display_name: Python 3
#     language: python
#     name: python3
# ---

# %% [markdown]
# # Multi-Paxos, Raft or EPaxos in your regions?
#
# This notebook compares the three protocols on a simulated WAN. Multi-Paxos and Raft send every write through a leader.
# EPaxos has no leader: any replica commits writes, but those to the same key wait for each other.
#
# It needs only the package: run `pip install .` in a clone, in the kernel's environment. The runs are short, so raise
# `runs` and `duration` before you publish a number. Each call writes a folder under `results/runs`.

# %%
import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
from matplotlib.colors import CenteredNorm

import consensus_bench

sites = ["Virginia", "Oregon", "Frankfurt", "Mumbai", "Tokyo"]
cluster = {"protocols": ["multi-paxos", "raft", "epaxos"], "sites": sites}
settings = {**cluster, "clients": 5, "runs": 3, "duration": 10}
result = consensus_bench.compare(**settings)

# %%
figure, panels = plt.subplots(3, figsize=(8, 9), layout="constrained", gridspec_kw={"hspace": 0.1})
for metric, axes in zip(["latency", "throughput", "failover"], panels, strict=True):
    result.plot(metric, ax=axes).set_title(metric.capitalize(), loc="left", fontweight="bold")
plt.show()

# %% [markdown]
# The result shows the verdicts, their causes and the scorecard. `result.winners` has the verdicts as data, and
# `result.scores` the numbers. `consensus_bench.load(folder)` opens a run of the command line in the same way.

# %%
result

# %% [markdown]
# ## Is a difference more than noise?
#
# `intervals()` has 95 % confidence intervals over the seeds. With `against`, they are those of the differences from one
# protocol, paired by seed. A difference is significant if its interval excludes zero.

# %%
result.intervals(against="raft").round(2)

# %% [markdown]
# ## The latency distribution
#
# `latencies()` has a row per operation. It keeps each site's share of the load, so that pandas and seaborn agree with
# the scorecard.

# %%
ops = result.latencies()
ops.head()

# %%
ops.groupby("protocol", observed=True).latency_ms.describe(percentiles=[0.5, 0.99]).round(1)

# %% [markdown]
# `plot` draws a chart of the report on your axes. Each step of the CDF is a site. The CCDF shows the tail.

# %%
figure, (left, right) = plt.subplots(1, 2, figsize=(10, 3.5), layout="constrained")
result.plot("distribution", ax=left)
result.plot("tail", ax=right)
plt.show()

# %% [markdown]
# ## Latency by site
#
# With a leader, a client pays the round trip to it. Under EPaxos, the nearest replica leads its command.

# %%
result.plot("latency_by_site", ax=plt.subplots(figsize=(7, 3.5), layout="constrained")[1])
plt.show()

# %% [markdown]
# ## Throughput
#
# `throughputs()` has a row per search and set of options. Those of `batched` decide the verdict. The range
# from `low_ops` to `high_ops` covers the uncertainty of EPaxos' CPU cost.

# %%
searches = result.throughputs()
searches.groupby(["options", "protocol"], observed=True)[["max_throughput_ops", "low_ops", "high_ops"]].mean().round()

# %% [markdown]
# ## Downtime
#
# `downtimes()` has a row per seed of the crash trials. The scorecard's quantiles are nearest-rank, whereas pandas would
# interpolate between two trials.

# %%
times = result.downtimes().groupby("protocol", observed=True)[["downtime_ms", "hot_key_ms", "fault_site_ms"]]
times.agg(lambda ms: np.nanquantile(ms, 0.5, method="inverted_cdf")).round()

# %% [markdown]
# ### What happened in Raft's worst crash?
#
# Each row has the phases of its trial, in ms since the crash. The worst trials detect the crash as soon as the others
# do. They lose their time in the election: after a split vote, the candidates wait for another timeout and round.

# %%
crashes = result.downtimes().query("protocol == 'raft'").set_index("seed")
phases = ["detect_ms", "election_start_ms", "last_leader_ms", "elect_ms", "downtime_ms"]
crashes.groupby("election_rounds")[phases].median().assign(trials=crashes.value_counts("election_rounds")).round()

# %%
worst = crashes.nlargest(1, "downtime_ms")
worst[["election_rounds", *phases]].round()

# %% [markdown]
# `view` reruns that trial. Its critical path shows where the time went, and the player (`trial` in a cell of its own)
# steps through the messages.

# %%
trial = consensus_bench.view(result, protocols="raft", fault="crash-leader", seed=worst.index[0])
trial.critical_paths.query("end_ms - start_ms > 20").round()

# %% [markdown]
# ## A sweep: how many conflicts can EPaxos afford?
#
# Commands on the hot key conflict, and wait for each other under EPaxos. `study` varies any setting. The error bars are
# 95 % confidence intervals over the seeds.

# %%
sweep = consensus_bench.study({"conflict": [0, 10, 25, 50, 100]}, **cluster, clients=5, runs=3, duration=5)
sweep.scores["execute_mean_ms"].unstack().round(1)

# %%
figure, (left, right) = plt.subplots(1, 2, figsize=(10, 3.5), layout="constrained")
sweep.plot("conflict", ax=left)
sweep.plot("conflict", ax=right, y="execute_p99_ms")
plt.show()

# %% [markdown]
# A study stores no operations, but `rerun(conflict=25)` simulates a row again and returns an ordinary result.
# `rerun_all()` does so for every row. Runs on the same axes are labelled by the settings in which they differ.

# %%
tails = consensus_bench.study({"conflict": [2, 10, 25]}, protocols="epaxos", sites=sites, rate=200, runs=1, duration=6)
axes = plt.subplots(figsize=(7, 3.5), layout="constrained")[1]
for row in tails.rerun_all():
    row.plot("tail", axes)
plt.show()

# %% [markdown]
# ## Three figures from `results.csv`
#
# Every run writes one tidy table, which is also `estimates`. It has a row per setting, condition, protocol, site and
# measure. The site "ALL" has the reported number, and `sd` is the standard deviation over the seeds.

# %%
grid = {"replicas": [3, 5, 7], "conflict": [0, 10, 50]}
users = ["Virginia", "Oregon", "Dublin"]
sizes = consensus_bench.study(grid, protocols=["raft", "epaxos"], client_sites=users, clients=5, runs=3, duration=4)
means = pd.read_csv(sizes.folder / "results.csv").query("condition == 'execute' and measure == 'mean_ms'")
ms = means.pivot(index=["site", "replicas", "conflict"], columns="protocol", values="value")
speedup = ms["raft"] / ms["epaxos"]

# %% [markdown]
# A heat map of a ratio over two settings:

# %%
ratios = speedup["ALL"].unstack()
image = plt.imshow(ratios, cmap="RdBu", norm=CenteredNorm(1), origin="lower")
plt.xticks(range(ratios.shape[1]), ratios.columns)
plt.yticks(range(ratios.shape[0]), ratios.index)
image.axes.set(xlabel="writes on the hot key, %", ylabel="replicas")
plt.colorbar(label="mean latency, Raft / EPaxos")
plt.show()

# %% [markdown]
# The speedup at the best and the worst site:

# %%
speedup.drop("ALL").groupby(["replicas", "conflict"]).agg(worst="min", best="max").round(2)

# %% [markdown]
# A mean with its standard deviation, by cluster size:

# %%
by_size = means.query("site == 'ALL' and conflict == 10").pivot(index="replicas", columns="protocol")
by_size["value"].plot.bar(yerr=by_size["sd"], capsize=3, rot=0, ylabel="mean latency, ms")
plt.show()

# %% [markdown]
# ## A failover timeline
#
# Each trial crashes the leader, or under EPaxos the replica at the same site. The line is the median of the trials,
# and the band their range.

# %%
crash = consensus_bench.failover(**cluster, clients=2, runs=5, at=4, duration=14)
crash.plot("timeline", ax=plt.subplots(figsize=(8, 3))[1])
plt.show()

# %% [markdown]
# ## What if the network were different?
#
# `topology` takes a data frame of round trips in ms. Here a cable is cut, and every path to Mumbai takes 100 ms longer.
# `diff` pairs the two runs by seed, and lists the measures that changed significantly.

# %%
rtt = consensus_bench.load_topology("aws-2025-net").to_frame()
others = rtt.index.drop("ap-south-1")
rtt.loc["ap-south-1", others] += 100
rtt.loc[others, "ap-south-1"] += 100

detour = consensus_bench.compare(**settings, topology=rtt, no_sweeps=True)
consensus_bench.diff(result, detour).scores.query("measure == 'execute_mean_ms'").round(2)

# %% [markdown]
# ## A figure and a table for a paper
#
# `plot` follows your Matplotlib style, and takes your colours, your labels and a choice of protocols. This figure has
# the commit latency of both runs.

# %%
with plt.rc_context({"font.family": "serif", "font.size": 8, "pdf.fonttype": 42, "figure.figsize": (3.3, 2.2)}):
    chart = {"name": "distribution", "metric": "commit", "protocols": ["raft", "epaxos"]}
    axes = result.plot(**chart, colors=["black", "crimson"])
    labels = {"raft": "Raft, detour", "epaxos": "EPaxos, detour"}
    detour.plot(**chart, ax=axes, colors=["darkgrey", "lightsalmon"], labels=labels)
    axes.set_xlabel("Commit latency (ms)")
    axes.figure.savefig("latency.pdf")
    plt.show()

# %%
headlines = ["execute_mean_ms", "execute_p99_ms", "max_throughput_batched_ops", "average_downtime_p50_ms"]
print(result.scores[headlines].T.to_latex(float_format="%.0f", escape=True))
