import buildVersion from './build-version.cjs'

/** The version of this command. The engine reports its own. */
export const CLIENT_VERSION = buildVersion()
