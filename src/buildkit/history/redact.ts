import { isSecretName } from '../../build/frontend/stage-plan.js'
import { withoutUrlCredentials } from '../../common/redact.js'

type Attributes = Readonly<Record<string, string>>

/** The placeholder for a redacted value. */
const REDACTED = 'xxxxx'

const isHidden = (key: string): boolean => isSecretName(key.slice(key.lastIndexOf(':') + 1).replaceAll(/[-.]/g, '_'))

/** Attributes of a build for a list that others read: without passwords in URLs, and values whose name says secret. */
export const withoutSecrets = (attributes: Attributes): Record<string, string> =>
  Object.fromEntries(
    Object.entries(attributes).map(([key, value]) => {
      if (key === 'cache-imports') return [key, cachesWithoutSecrets(value)]
      return [key, isHidden(key) ? REDACTED : withoutUrlCredentials(value)]
    }),
  )

/** Caches that are used, as clients write them in one attribute: JSON with the attributes of each. */
function cachesWithoutSecrets(text: string): string {
  try {
    const caches = JSON.parse(text) as { Type: string; Attrs: Attributes }[]
    return JSON.stringify(caches.map(({ Type, Attrs }) => ({ Type, Attrs: withoutSecrets(Attrs) })))
  } catch {
    return ''
  }
}
