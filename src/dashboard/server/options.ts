/** The limits and intervals of the dashboard's server. */
export const LIMITS = {
  /** The body of an action, in bytes. */
  bodyBytes: 16 * 1024,
  /** A WebSocket message from the page, such as text pasted into a terminal, in bytes. */
  messageBytes: 1024 * 1024,
  /** Open WebSockets of all pages. With ssh://, each log and terminal is a process. */
  sockets: 64,
  /** Actions and reads that wait for the engine. */
  engineCalls: 32,
  /** What may wait to be sent to a page, in bytes. A page that is further behind gets the whole state later. */
  backlogBytes: 4 * 1024 * 1024,
  /** Entries of the event buffer. */
  events: 500,
  /** Past log lines of one task, and of all tasks of a service. */
  taskLogLines: 200,
  serviceLogLines: 5000,
  /** The lines in the result of a log search. */
  searchLines: 1000,
  /** Longer log lines are cut, in characters. */
  logLineLength: 32 * 1024,
  /** How long the engine may take to answer a call, in ms. A list of backups reads their repositories. */
  callTimeoutMs: 60_000,
  /** How long it may take to open the stream of changes, in ms. Includes the login of ssh and the wait for a leader. */
  connectTimeoutMs: 45_000,
  /** The stream of changes has a line every 5 s. An interval of this length without one ends the connection. */
  silenceMs: 10_000,
  /** The first and the longest wait before the next attempt to connect, in ms. */
  reconnectMinMs: 250,
  reconnectMaxMs: 4000,
  /** The shortest time between two notices that a list is stale, in ms. */
  staleIntervalMs: 2000,
  /** How often a terminal's socket is checked, in ms. While it is paused, only a write shows that it was closed. */
  pingIntervalMs: 15_000,
} as const
