// Translates `shoal protect --hold` into labels. Pure.
import { checkHoldValue, HOLD_LABEL, holdMsOf, isNoHold } from '../../common/rules/request-hold.js'
import type { Project, Service } from '../../compose/index.js'
import { Exit } from '../command.js'
import { checkFlag } from '../deploy/check-flag.js'
import { allServices } from './services.js'
import type { LabelEdit } from './shoal-file.js'
import type { Protection } from './summary.js'

/** The value for a service without the label, whose hold follows the expected restart. */
const AUTO_HOLD = 'auto'

/** The value of the service's label `shoal.domain.hold`. */
const holdOf = ({ deploy, labels }: Service): string | undefined => deploy?.labels?.[HOLD_LABEL] ?? labels?.[HOLD_LABEL]

/** Returns the hold of each service with a domain: a duration, "none" or "auto". The flag applies to all of them. */
export function changedHolds(project: Project, routes: Protection['routes'], flag?: string): Map<string, string> {
  const given = flag !== undefined && /^\s*(auto|none)\s*$/i.test(flag) ? flag.trim().toLowerCase() : flag?.trim()
  if (given !== undefined && given !== AUTO_HOLD) checkFlag('--hold', flag!, () => checkHoldValue(given))
  const names = [...routes].flatMap(([name, entries]) => (entries.length > 0 ? name : []))
  if (holdMsOf(given) > 0 && names.length === 0)
    throw new Exit(1, '--hold needs a domain, since only the gateway holds requests: add --domain SERVICE=NAME')
  return new Map(names.map((name) => [name, given ?? holdOf(allServices(project)[name]!) ?? AUTO_HOLD]))
}

/** Returns the edits of the labels that differ. A service that loses its last domain loses its limit too. */
export const holdEdits = (project: Project, holds: ReadonlyMap<string, string>): LabelEdit[] =>
  Object.entries(allServices(project)).flatMap(([name, service]) => {
    const current = holdOf(service) ?? AUTO_HOLD
    const hold = holds.get(name) ?? (holdMsOf(current) > 0 ? AUTO_HOLD : current)
    if (hold === current) return []
    return { path: ['services', name, 'deploy', 'labels'], label: HOLD_LABEL, value: hold === AUTO_HOLD ? null : hold }
  })

/** Returns the summary's line for each hold. */
export const holdLines = (holds: ReadonlyMap<string, string>): string[] =>
  [...holds].map(([name, hold]) => {
    if (isNoHold(hold)) return `Hold:     none for ${name}, so its requests fail in a restart`
    const wait =
      hold === AUTO_HOLD ? 'as long as a planned restart is expected to take, at most 5m' : `up to ${hold} in a restart`
    return `Hold:     requests for ${name} wait ${wait}`
  })
