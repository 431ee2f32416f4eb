// What `service forward` and `service run` share.

import { Exit } from '../command.js'

/** Parses --slot. Returns 0 if it is not given. */
export function parseSlot(value: string | undefined): number {
  if (value === undefined) return 0
  if (!/^[1-9]\d{0,8}$/.test(value))
    throw new Exit(125, `invalid --slot ${JSON.stringify(value)}: give the number of a replica, such as 1`)
  return Number(value)
}
