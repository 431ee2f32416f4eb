/** The built-in log drivers. */
export const LOG_DRIVERS: readonly string[] = ['fluentd', 'gelf', 'journald', 'json-file', 'local', 'none', 'syslog']
