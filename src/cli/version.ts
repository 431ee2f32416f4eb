import buildVersion from './build-version.cjs'

/** The version of this command. The engine reports its own. */
export const CLIENT_VERSION = buildVersion().version

/** Whether this is the package shoal-cli, which has no daemon and no native programs. */
export const IS_CLI_ONLY = buildVersion().isCliOnly === true
