// Translates `shoal protect --hold` into labels. Pure.
import { checkHoldValue, HOLD_LABEL, holdMsOf, isNoHold } from '../../common/rules/request-hold.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { checkFlag } from '../deploy/check-flag.js'
import { holdOf } from '../deploy/start-first.js'
import { allServices } from './services.js'
import type { LabelEdit } from './shoal-file.js'
import type { Protection } from './summary.js'

/** Returns the limit of each service whose requests are held. The flag applies to all that have a domain. */
export function changedHolds(project: Project, routes: Protection['routes'], flag?: string): Map<string, string> {
  if (flag !== undefined) checkFlag('--hold', flag, () => checkHoldValue(flag))
  const names = [...routes].flatMap(([name, entries]) => (entries.length > 0 ? name : []))
  if (flag !== undefined && !isNoHold(flag) && names.length === 0)
    throw new Exit(1, '--hold needs a domain, since only the gateway holds requests: add --domain SERVICE=NAME')
  const limits = names.map((name) => [name, flag?.trim() ?? holdOf(allServices(project)[name]!) ?? ''] as const)
  return new Map(limits.filter(([, limit]) => holdMsOf(limit) > 0))
}

/** Returns the edits of the labels that differ. A service that loses its last domain loses its limit too. */
export const holdEdits = (project: Project, holds: ReadonlyMap<string, string>): LabelEdit[] =>
  Object.entries(allServices(project)).flatMap(([name, service]) => {
    const value = holds.get(name) ?? null
    if (value === null ? holdMsOf(holdOf(service)) === 0 : value === holdOf(service)) return []
    return { path: ['services', name, 'deploy', 'labels'], label: HOLD_LABEL, value }
  })
