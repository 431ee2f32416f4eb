import { isUnknownRoute } from '../../common/api/engine-client.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { Exit } from '../command.js'

const ALERT_FEATURES = {
  alerts: 'alerts',
  'alerts by email': 'email-alerts',
  silences: 'incidents',
  acknowledgements: 'stored-incidents',
} as const

/** Explains the failure of a call that the daemon does not know. */
export const supported = <T>(call: Promise<T>, what: keyof typeof ALERT_FEATURES = 'alerts'): Promise<T> =>
  call.catch((e: unknown) => {
    const isUnknownField = what === 'alerts by email' && String(e).includes('unknown field Email:')
    if (!isUnknownRoute(e) && !isUnknownField) throw e
    throw new Exit(
      1,
      `this daemon has no ${what}: it is an older shoald, or dockerd. Upgrade and restart it: this needs ${versionNeededFor(ALERT_FEATURES[what])}`,
    )
  })
