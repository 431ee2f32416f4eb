/** How long a problem has to last before it is announced, in ms. */
export const FIRING_DELAY_MS = 30_000
/** How long an alert waits for others that are about to be due, in ms, to share a message with them. */
export const GROUP_WAIT_MS = 5000
/** How long a problem has to last to be announced with an incident that is due, in ms. Most failovers take less. */
export const EFFECT_DELAY_MS = 15_000
/** How long an incident that is due waits at most for its effects to be known, in ms. */
export const INCIDENT_WAIT_MAX_MS = 60_000
/** How long a webhook has to answer, and an SMTP server to accept the connection, in ms. */
export const REQUEST_TIMEOUT_MS = 10_000
/** How long an SMTP server has for its greeting and TLS, and then for the login, in ms. Some delay these on purpose. */
export const SMTP_REPLY_TIMEOUT_MS = 120_000
/** How long it has to confirm a message, in ms. A retry before that may deliver a copy (RFC 5321, 4.5.3.2.6). */
export const SMTP_MESSAGE_TIMEOUT_MS = 600_000
/** Longer than all steps of an email together, in ms. */
export const EMAIL_TIMEOUT_MS = 2 * (REQUEST_TIMEOUT_MS + SMTP_REPLY_TIMEOUT_MS) + SMTP_MESSAGE_TIMEOUT_MS
/** How long a manager decides nothing after its start or a lost quorum, in ms. The nodes have to report first. */
export const RECOVERY_DELAY_MS = 12_000
/** How long a new leader waits before it sends queued events, in ms. The previous one may still acknowledge them. */
export const NEW_LEADER_DELAY_MS = REQUEST_TIMEOUT_MS + 2000
/** The delay after a failed request, in ms. It doubles up to the maximum. */
export const RETRY_MIN_MS = 2000
export const RETRY_MAX_MS = 60_000
/** After this many attempts with a status such as 403 or 500, which take a minute, the message itself counts as refused. */
export const AMBIGUOUS_FAILURES_MAX = 5
/** The pause between two messages to one receiver, in ms. Slack allows one a second. */
export const MESSAGE_INTERVAL_MS = 1000
export const HEARTBEAT_INTERVAL_MS = 60_000

// All state is one object, which has to fit into a Raft entry.
export const RECEIVERS_MAX = 16
export const URL_LENGTH_MAX = 2048
export const RECIPIENTS_MAX = 10
/** The size of an SMTP username, and of a password. */
export const CREDENTIAL_BYTES_MAX = 512
/** The size of a receiver's CA certificates as PEM. */
export const CA_BYTES_MAX = 8192
/** Further problems are announced when others have ended. */
export const FIRING_MAX = 200
/** Beyond this the oldest events are dropped. */
export const QUEUE_MAX = 300
/** Enough for a remedy with several commands and long names. A command that is cut off cannot be used. */
export const REMEDY_BYTES_MAX = 800
/** In characters. */
export const CAUSE_LENGTH_MAX = 360
export const NAME_LENGTH_MAX = 80
export const TITLE_LENGTH_MAX = 120
/** What is kept of an incident's root cause for the message about its end. */
export const ROOT_CAUSE_LENGTH_MAX = 80
/** The text of an incident, which has to fit into one chat message. */
export const INCIDENT_BYTES_MAX = 1600
export const EVENT_BYTES_MAX = 1700
export const SILENCES_MAX = 50
/** How many nodes, services, stacks and kinds a silence can name in all. */
export const SILENCE_NAMES_MAX = 20
export const COMMENT_LENGTH_MAX = 200
export const SILENCE_DAYS_MAX = 30
/** Older acknowledgements are forgotten. Their failovers are no problems any more. */
export const ACKNOWLEDGED_MAX = 200
