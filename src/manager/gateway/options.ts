export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** Suffixes that are reserved for private use (RFC 6761, RFC 8375, ICANN), for which no public CA issues. */
export const RESERVED_SUFFIXES: readonly string[] = ['localhost', 'test', 'internal', 'home.arpa']
/** How many routes and redirects one service may have. Tasks carry a copy of the labels. */
export const ROUTES_PER_SERVICE_MAX = 1_000
/** How many entries an allow list may have, and how many all routes of a service together. Each route stores a copy. */
export const ALLOW_ENTRIES_MAX = 256
export const ALLOW_ENTRIES_PER_SERVICE_MAX = 20_000
/** How many users a password file may have. */
export const HTPASSWD_USERS_MAX = 1_000
/** The CPU time of the slowest hash that is accepted, in ms. A thread of HAProxy serves nothing else meanwhile. */
export const HASH_COST_MS_MAX = 250
/** The same for all hashes of a file. HAProxy computes each when it loads its configuration. */
export const HTPASSWD_COST_MS_MAX = 5_000
/** The size limit of an error page, in bytes. It has to fit into one of HAProxy's buffers. */
export const ERROR_PAGE_BYTES_MAX = 32 * 1024
/** How many entries each list of the gateway's settings may have. */
export const SETTINGS_LIST_MAX = 256
/** The size limit of a certificate chain, and of the roots for an ACME directory, in bytes. */
export const PEM_BYTES_MAX = 64 * 1024
/** How far in the future a certificate's validity may begin, in ms, since its issuer's clock may be ahead. */
export const CLOCK_SKEW_MS = MINUTE_MS

/** The sizes of the gateway network that are tried in the default address pools. A /19 has room for 4,095 tasks. */
export const SUBNET_PREFIXES: readonly number[] = [19, 20, 21, 22, 23, 24, 25, 26]
/** How many domains one message to a gateway has. With the largest certificates it stays below gRPC's limit. */
export const DOMAINS_PER_MESSAGE = 50
/** How long `gateway enable` waits for the gateways' first status, in ms. */
export const ENABLE_TIMEOUT_MS = 45_000
/** How long a change of a stack's maintenance mode waits for the gateways, in ms. */
export const MAINTENANCE_TIMEOUT_MS = 15_000
/** After this long without a status, in ms, a gateway is reported. */
export const START_OVERDUE_MS = 3 * MINUTE_MS

/** How many certificates are ordered at a time. */
export const ORDERS_MAX = 4
/** How many internal certificates are issued at a time. They share Raft entries, but signing blocks the event loop. */
export const INTERNAL_ISSUES_MAX = 16
/** The timeout of one request to the CA, in ms. */
export const ACME_REQUEST_MS = 30_000
/** The pauses before a request is repeated, in ms. Let's Encrypt reads from replicas, which can lack a new object. */
export const ACME_RETRY_DELAYS_MS: readonly number[] = [500, 1_000, 2_000, 4_000, 8_000]
/** How long an order is kept while the CA does not return it or its certificate, in ms. */
export const UNREADABLE_ORDER_MS = HOUR_MS
/** How long one attempt polls an order, in ms. The next attempt continues with it. */
export const ACME_POLL_TIMEOUT_MS = 2 * MINUTE_MS
/** The timeout of each DNS query and HTTP request of the check before an order, in ms. */
export const CHECK_TIMEOUT_MS = 3_000
/** How many addresses of a name are checked. */
export const CHECKED_ADDRESSES_MAX = 16
/** How long a failing check delays an order, in ms. It cannot forbid it: many routers have no hairpin NAT. */
export const CHECK_GRACE_MS = 15_000
/** The interval between checks during that time, in ms. */
export const CHECK_RETRY_MS = 2_000
/** The interval between checks after a failed order, in ms. The order is retried as soon as one passes. */
export const RECHECK_MS = MINUTE_MS

/** The interval between lookups of the domains' A and AAAA records, in ms, and how many run at a time. */
export const LOOKUP_INTERVAL_MS = MINUTE_MS
export const LOOKUPS_MAX = 16
/** How many addresses of former gateways are remembered. */
export const FORMER_ADDRESSES_MAX = 256

/** How many orders use DNS-01 at a time. Some providers replace all TXT records of a name, or the whole zone. */
export const DNS_ORDERS_MAX = 1
/** The time between two tests of a DNS provider's secret that does not work, in ms. */
export const DNS_RETEST_MS = 10 * MINUTE_MS
/** The size limit of the secret with a DNS provider's variables, in bytes. Linux allows 128 KiB for one variable. */
export const DNS_CREDENTIALS_BYTES_MAX = 32 * 1024
/** The longest fixed wait for a TXT record, in ms. */
export const PROPAGATION_WAIT_MS_MAX = 30 * MINUTE_MS
/** When lego is killed, in ms. Its slowest providers wait an hour for a record to propagate. */
export const LEGO_TIMEOUT_MS = 75 * MINUTE_MS
/** The timeout of the check whether a manager's lego has a provider, in ms. */
export const LEGO_CHECK_MS = 20_000

/** The backoff after the CA has refused an order, in ms. It doubles, so that an hour has at most four failures. */
export const REFUSED_BACKOFF = { minMs: 5 * MINUTE_MS, maxMs: 12 * HOUR_MS } as const
/** The backoff while the CA is unavailable, in ms. */
export const UNAVAILABLE_BACKOFF = { minMs: 10_000, maxMs: HOUR_MS } as const
/** By what fraction a backoff is extended at random, at most. */
export const BACKOFF_JITTER = 0.1
/** The longest Retry-After that is obeyed, in ms. Let's Encrypt's longest limits last a week. */
export const RETRY_AFTER_MAX_MS = 8 * DAY_MS
/** Let's Encrypt allows five failed validations an hour for a name. One is left for the operator's other tools. */
export const FAILED_VALIDATIONS_PER_HOUR = 4
/** It allows five certificates a week for a name. Renewals on request leave one for an emergency. */
export const CERTIFICATES_PER_WEEK = 4
/** The interval between requests for renewal information (RFC 9773), in ms. The CA chooses within the limits. */
export const ARI_INTERVAL = { minMs: MINUTE_MS, defaultMs: 6 * HOUR_MS, maxMs: DAY_MS } as const

/** The lifetimes of the internal CA's root and certificates, in ms. */
export const INTERNAL_ROOT_MS = 20 * 365 * DAY_MS
export const INTERNAL_CERTIFICATE_MS = 90 * DAY_MS
/** A certificate is reported when less than a sixth of its lifetime is left, and less than this, in ms. */
export const EXPIRY_WARNING_MS = 21 * DAY_MS

/**
 * How long a published gateway may fail before its address is withdrawn, in ms. `uncertainMs` applies while it probably
 * still serves: its daemon restarts, or it reaches fewer routes than another gateway.
 */
export const WITHDRAW_DELAY = { failedMs: 4_000, uncertainMs: 30_000 } as const
/** How long a gateway has to serve before it is published again, in ms. It doubles with each failure within `resetMs`. */
export const REPUBLISH_BACKOFF = { minMs: 30_000, maxMs: 10 * MINUTE_MS, resetMs: HOUR_MS } as const
/** When a run of an address job without shoal.job.timeout is replaced, in ms. It includes the pull. */
export const ADDRESS_RUN_TIMEOUT_MS = 2 * MINUTE_MS
/** The interval between runs with the same addresses, in ms. These reveal expired credentials before a host fails. */
export const ADDRESS_REFRESH = { minMs: 15_000, maxMs: HOUR_MS, oldSwarmMs: MINUTE_MS } as const
/** The length limit of an address job's stored error, in characters. */
export const ADDRESS_ERROR_CHARS_MAX = 500
/** How long a stop waits for the running requests of held routes, in ms. It takes at most a third of the hold. */
export const HOLD_DRAIN_MAX_MS = 10_000
/** How long a hold goes on after a task without a health check or a domain has started, in ms. */
export const HOLD_START_MS = 5_000
