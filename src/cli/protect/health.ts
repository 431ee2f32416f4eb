// The flags of `shoal protect` that choose what happens to unhealthy tasks. Pure.
import { quoted } from '../../common/rules/domain-route.js'
import { HEALTH_LABEL } from '../../common/rules/readiness.js'
import type { Project } from '../../compose/index.js'
import { isOneShot } from '../../compose/stack/index.js'
import { hasHealthCheck } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { ProtectFlags } from './changes.js'
import type { LabelEdit } from './shoal-file.js'

/** The edits of the file, the line for the summary if any tasks are replaced, and warnings. */
export interface HealthChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
  readonly warnings: readonly string[]
}

/** @throws Exit for a service that does not exist, or that the flag cannot apply to */
export function healthChanges(
  project: Project,
  { replaceUnhealthy = [], keepUnhealthy = [] }: ProtectFlags,
): HealthChanges {
  const all = { ...project, services: { ...project.disabled, ...project.services } }
  const services = new Map(Object.entries(all.services))
  for (const name of [...replaceUnhealthy, ...keepUnhealthy]) {
    const service = services.get(name)
    const flag = replaceUnhealthy.includes(name) ? '--replace-unhealthy' : '--keep-unhealthy'
    const refusal = (why: string): Exit => new Exit(1, `invalid ${flag} ${quoted(name)}: ${why}`)
    if (!service) throw refusal(`no such service: the project has ${[...services.keys()].sort().join(', ')}`)
    if (isOneShot(all, name) || service.deploy?.mode?.endsWith('-job')) throw refusal('it is a job: name a server')
    if (!replaceUnhealthy.includes(name)) continue
    if (keepUnhealthy.includes(name)) throw refusal('it is also given to --keep-unhealthy: choose one')
    if (service.healthcheck && !hasHealthCheck(service)) throw refusal('its health check is disabled: enable it first')
  }
  const wasReplaced = (name: string): boolean => services.get(name)!.deploy?.labels?.[HEALTH_LABEL] === 'liveness'
  const isReplaced = (name: string): boolean =>
    replaceUnhealthy.includes(name) || (wasReplaced(name) && !keepUnhealthy.includes(name))
  const names = [...services.keys()]
  const replaced = names.filter(isReplaced)
  return {
    edits: names
      .filter((name) => isReplaced(name) !== wasReplaced(name))
      .map((name) => ({
        path: ['services', name, 'deploy', 'labels'],
        label: HEALTH_LABEL,
        value: isReplaced(name) ? 'liveness' : 'readiness',
      })),
    lines:
      replaced.length > 0
        ? [
            `Health:   unhealthy tasks of ${replaced.join(', ')} are replaced; \`start_period\` has to cover the slowest start`,
          ]
        : [],
    warnings: replaceUnhealthy
      .filter((name) => !services.get(name)!.healthcheck)
      .map((name) => `${name} has no \`healthcheck\`: unless its image has one, its tasks are never unhealthy`),
  }
}
