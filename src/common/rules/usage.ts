/** How often a node reports what its tasks use, in ms. */
export const USAGE_INTERVAL_MS = 15_000

/** The most tasks in a node's report, which then has about 250 kB. */
export const USAGE_REPORT_TASKS_MAX = 5_000

/** The most domains in a gateway's report. */
export const USAGE_REPORT_DOMAINS_MAX = 2_000

/** The most counts of tasks' responses in a gateway's report. A task with requests has about four. */
export const USAGE_REPORT_RESPONSES_MAX = 10_000

/** How long a gateway keeps counts of responses that it could not report, in ms. */
export const RESPONSES_AGE_MAX_MS = 60_000

/** The most shortages in a node's description. */
export const PRESSURE_REPORTS_MAX = 40
