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
# # Multi-Paxos, Raft and EPaxos on a simulated WAN
#
# This notebook analyzes the latency, throughput and failover results of a comparison. To analyze your own run, set
# `folder` to the path that `consensus-bench compare` prints. If the folder does not exist, the first cell runs a short
# comparison.
#
# To run the notebook, install the package into the kernel's environment with `pip install .` in a clone.

# %%
import os
from pathlib import Path

import matplotlib.pyplot as plt
import pandas as pd

import consensus_bench

folder = Path(os.environ.get("CONSENSUS_BENCH_RUN", "reference"))
if not folder.exists():
    sweeps = {"load_duration": 1, "conflict_levels": [0, 25, 100], "conflict_duration": 2}
    consensus_bench.compare(runs=1, duration=5, **sweeps, out=folder)
run = consensus_bench.load(folder)
run

# %% [markdown]
# ## Latency
#
# Each table of the run is a data frame. `run.summary` has a row per protocol, seed, site and metric, and rows marked
# `ALL` pool the seeds or sites. `in_time_share` is the availability: the fraction of responses within the 1 s SLO.

# %%
latency = run.summary.query("seed == 'ALL' and metric == 'execute'")
by_site = latency.query("site != 'ALL'").pivot(index="site", columns="protocol", values=["p50_ms", "in_time_share"])
by_site.loc[run.client_sites].round(3)

# %% [markdown]
# The next figure breaks down median and tail latency by cause. Its data is in `run.breakdown`.

# %%
run.figure("breakdown")

# %% [markdown]
# Closed-loop clients complete more operations at low-latency sites, so those sites dominate the mean over operations.
# The mean over sites weights each site equally. Both are in ms.

# %%
means = latency.query("site == 'ALL'").set_index("protocol")["mean_ms"].rename("over operations").to_frame()
means["over sites"] = latency.query("site != 'ALL'").groupby("protocol")["mean_ms"].mean()
means.loc[run.protocols].round(1)

# %% [markdown]
# ### Distribution
#
# The right chart shows the tail. Operations that are still in flight when the load ends are treated as censored.

# %%
run.figure("distribution")

# %% [markdown]
# ### Commit and execution
#
# `run.operations` has a row per client operation, with timestamps in nanoseconds. A command is *committed* when it is
# known to be chosen, and *executed* when it is applied to the state machine. With a leader, the two nearly coincide.
# In EPaxos, a committed command may wait for its dependencies. The table shows this delay in ms.

# %%
executed = run.operations.query("measured").dropna(subset=["executed_ns"])
delays = ((executed["executed_ns"] - executed["committed_ns"]) / 1e6).groupby(executed["protocol"], observed=True)
delays.describe(percentiles=[0.5, 0.99, 0.999]).loc[run.protocols].round(2)

# %% [markdown]
# ## Throughput
#
# Open markers show loads at which a protocol is saturated. `run.capacity` lists maximum throughput and bottlenecks.

# %%
run.figure("load") if len(run.load) else "no load sweep"

# %% [markdown]
# ## Failover
#
# The table shows the longest gap between responses in ms at each client site after a leader crash (median of the
# closed-loop trials). `run.scorecard` has the recovery times.

# %%
run.crash.pivot_table("downtime_ms", "site", "protocol", "median").round() if len(run.crash) else "no leader crash"

# %% [markdown]
# ## Conflicts

# %%
run.figure("conflict") if len(run.conflict) else "no conflict sweep"

# %% [markdown]
# ## At what conflict rate does EPaxos lose its advantage?
#
# In EPaxos, each replica leads the commands of its local clients, but conflicting commands delay each other.
# Multi-Paxos routes every command through one leader, so its latency does not depend on conflicts.
#
# A *study* finds the break-even point by sweeping the conflict rate. This command ran ten seeds per configuration:
#
#     consensus-bench study --protocols multi-paxos,epaxos --vary clients=1,3,10 --vary conflict=0:60:10,80,100 \
#         --runs 10 --name break-even --out results/break-even
#
# If its results are absent, the next cell runs a much smaller study, which has wider confidence intervals.

# %%
study = folder.parent / "break-even"
if not study.exists():
    small = {"protocols": ["multi-paxos", "epaxos"], "seeds": 3, "duration": 4}
    consensus_bench.study({"clients": [10], "conflict": "0:100:20"}, **small, out=study)
table = consensus_bench.load(study)  # equivalent to pandas.read_parquet("break-even/results")
per_site = table.query("site != 'ALL' and metric == 'execute'")
per_site.pivot_table("mean_ms", ["protocol", "clients"], "conflict").round(1)  # mean over sites and seeds

# %% [markdown]
# The figure shows mean latency over the five sites, with 10 clients each. Bars are 95% confidence intervals over seeds.

# %%
found = consensus_bench.plot(study, "conflict", where={"clients": 10})
print(*found.findings(), sep="\n")
names = {"multi-paxos": "Multi-Paxos", "epaxos": "EPaxos"}
found.figure(width=6, font_size=10, labels=names)

# %% [markdown]
# The break-even point depends on the site and the load. Clients near the leader gain nothing from EPaxos, and distant
# clients gain the most. More clients cause more contention on the hot key. The table shows the measured conflict rates,
# in percent, between which the lines cross.


# %%
def break_even(clients: int, site: str) -> str:
    plot = consensus_bench.plot(study, "conflict", where={"clients": clients}, site=site)
    return ", ".join("{:g} to {:g}".format(*plot.bracket(each)) for each in plot.crossings()) or "no crossing"


loads = sorted(table["clients"].unique())
sites = {"all sites": "", **{site: site for site in table["site"].unique() if site != "ALL"}}
rates = pd.DataFrame({clients: {name: break_even(clients, site) for name, site in sites.items()} for clients in loads})
rates.rename_axis("client site", axis="index").rename_axis("clients per site", axis="columns")

# %% [markdown]
# The Multi-Paxos leader is in `us-east-1`, which minimizes mean latency over the sites. The conflict rate is the
# fraction of operations on a single hot key. All operations are writes; reads would not conflict with each other.

# %% [markdown]
# ## Custom figures
#
# This example plots how far each site's median latency is above the lower bound set by network delay to a majority. To
# save the figure, call `plt.savefig("overhead.pdf")` before `plt.show()`.

# %%
floor = run.bounds.groupby("site")["floor_ms"].min()
above = by_site["p50_ms"].sub(floor, axis="index").loc[run.client_sites, run.protocols]
axes = above.plot.barh(figsize=(9, 4), width=0.8, xlabel="median latency above the lower bound (ms)", ylabel="")
axes.invert_yaxis()
axes.legend(loc="lower center", bbox_to_anchor=(0.5, 1.0), ncols=len(run.protocols), frameon=False)
plt.show()

# %% [markdown]
# ## Figures and tables for a paper
#
# Set `width` to the column width in inches, and save the figure with `.savefig("latency.pdf")`. To change a name in the
# legend, label the protocol in the comparison: `--protocols "Raft (ours)=raft"`. Data frames export to LaTeX.

# %%
run.figure("latency_by_site", width=3.3, font_size=7)

# %%
print(means.loc[run.protocols].to_latex(float_format="%.1f"))
