// What `service forward` and `service run` share.
import { versionNeededFor } from '../../common/rules/features.js'
import { ApiError } from '../api.js'
import { Exit } from '../command.js'

/** Parses --slot. Returns 0 if it is not given. */
export function parseSlot(value: string | undefined): number {
  if (value === undefined) return 0
  if (!/^[1-9]\d{0,8}$/.test(value))
    throw new Exit(125, `invalid --slot ${JSON.stringify(value)}: give the number of a replica, such as 1`)
  return Number(value)
}

/** Returns the message of a refused request, which explains a daemon without the route. */
export function refusalText(error: unknown): string {
  if (error instanceof ApiError && error.status === 404 && error.message.includes('page not found'))
    return `this daemon lacks this command: it is an older shoald, or dockerd. Upgrade and restart it: this needs ${versionNeededFor('service-access')}`
  return (error as Error).message
}
