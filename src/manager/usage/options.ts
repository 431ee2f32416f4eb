import { USAGE_INTERVAL_MS } from '../../common/rules/usage.js'

/** How long a manager collects reports before it sends them to the leader, in ms. */
export const FORWARD_MS = 2_000

/** The most reports, tasks and domains, together, in one message to the leader, which then has about 500 kB. */
export const BATCH_ENTRIES_MAX = 10_000

/** How long a node's report counts as current, in ms. One report may be lost. */
export const REPORT_MAX_AGE_MS = 2 * USAGE_INTERVAL_MS + 10_000

/** How far back a request without a time reaches, in ms. */
export const DEFAULT_HISTORY_MS = 3_600_000

/** A report may exceed the node's CPUs by this factor, since its counters are not all read at the same time. */
export const CPU_MARGIN = 1.25

/** The highest plausible traffic of a task, in bytes per second: 800 Gbit/s. */
export const TRAFFIC_MAX = 1e11

/** The highest plausible requests per second, and latency in ms, of a domain on one gateway. */
export const DOMAIN_FIGURE_MAX = 1e7
export const DOMAIN_LENGTH_MAX = 255

/** The longest task id in a report. Real ones have 25 characters. */
export const TASK_ID_MAX = 64

/** A shorter run counts as this long, in ms, so that the first moments of a process are not taken for its load. */
export const RUN_MIN_MS = 5_000
