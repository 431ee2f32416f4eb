import { isUnknownRoute } from '../../common/api/engine-client.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { Exit } from '../command.js'

/** Explains the 404 of a daemon without the routes for users. */
export const supported = <T>(call: Promise<T>): Promise<T> =>
  call.catch((e: unknown) => {
    if (!isUnknownRoute(e)) throw e
    throw new Exit(
      1,
      `this daemon has no users: it is an older shoald, or dockerd. Upgrade and restart it: this needs ${versionNeededFor('users')}`,
    )
  })
