// The checks of the services' specifications.
import type { Service } from '#proto'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { binarySize } from '../../common/size.js'
import { isJob, stackOf, usesGateway } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { composeName, inProject, projectOf } from '../problems/projects.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'

const MIB = 2 ** 20
/**
 * The multiple of a week's peak that is proposed as a limit. Older samples are averages, and a migration needs more
 * than any day.
 */
const LIMIT_FACTOR = 4
/** The step to which a proposed limit is rounded. */
const LIMIT_STEP_MIB = 256

/** Whether the service is meant to keep running. */
export const isServer = (service: Service): boolean => !isJob(service) && service.spec?.mode?.replicated?.replicas !== 0

/** Whether the specification has a health check; null if it leaves that to the image. */
export function hasOwnHealthCheck({ spec }: Service): boolean | null {
  const [type] = spec?.task?.container?.healthcheck?.test ?? []
  return type ? type !== 'NONE' : null
}

export const healthChecks: Check = (facts) => {
  const { view, services, imageHealthChecks } = facts
  const servers = services.filter(isServer)
  if (servers.length === 0) return null
  const watched = watchedByGateways(facts)
  return servers.flatMap((service) => {
    const name = serviceName(service)
    const hasCheck = hasOwnHealthCheck(service) ?? imageHealthChecks.get(service.id)
    if (hasCheck || watched.has(name)) return []
    const advice = stackOf(service.spec)
      ? remedy(
          'if that matters, add `healthcheck` in the Compose file, and deploy again',
          projectOf(service) &&
            step`to have unhealthy tasks replaced too, first run shoal protect --replace-unhealthy ${composeName(view, service)}`,
        )
      : remedy(step`if that matters, add one with shoal service update --health-cmd COMMAND ${name}`)
    return unknown(
      hasCheck === undefined
        ? `service ${name} has no health check of its own, and no task shows whether its image has one`
        : `service ${name} has no health check, and no domain depends on it, so a task that hangs is not noticed`,
      advice,
    )
  })
}

/** Returns the names of the services whose failure a domain would show: those with a domain, and all that they depend on. */
function watchedByGateways({ view, services }: ChecklistFacts): Set<string> {
  if (!view.cluster()?.gateway?.enabled) return new Set()
  const recorded = [...new Set(services.map(projectOf))].flatMap(
    (project) => view.get('projectRecord', project)?.manifest?.services ?? [],
  )
  const dependencies = new Map(recorded.map(({ service, dependsOn }) => [service, dependsOn]))
  const watched = new Set(services.filter((service) => isServer(service) && usesGateway(service)).map(serviceName))
  for (const name of watched) for (const { service } of dependencies.get(name) ?? []) watched.add(service)
  return watched
}

export const memoryLimits: Check = (facts) => {
  const servers = facts.services.filter(isServer)
  if (servers.length === 0) return null
  const unlimited = servers.filter(({ spec }) => !Number(spec?.task?.resources?.limits?.memoryBytes))
  const measured = unlimited.filter(({ id }) => facts.memoryPeaks.has(id))
  return unlimited.map((service) => {
    const cause = `service ${serviceName(service)} has no memory limit`
    const peakBytes = facts.memoryPeaks.get(service.id)
    if (peakBytes !== undefined)
      return failed(
        `${cause}, and used up to ${binarySize(peakBytes)} in the last week`,
        limitRemedy(facts, service, measured),
      )
    return unknown(
      `${cause}, and less than a week of samples`,
      remedy(step`after a week, run \`shoal check\` for a proposal: a limit that is too low kills the task`),
    )
  })
}

/** The services of a project share one command, so that one deploy applies all limits. */
function limitRemedy({ view, memoryPeaks }: ChecklistFacts, service: Service, measured: readonly Service[]): Remedy {
  const limitOf = ({ id, spec }: Service): string => {
    const bytes = Math.max(
      LIMIT_FACTOR * memoryPeaks.get(id)!,
      Number(spec?.task?.resources?.reservations?.memoryBytes ?? 0),
      1,
    )
    return `${Math.ceil(bytes / MIB / LIMIT_STEP_MIB) * LIMIT_STEP_MIB}M`
  }
  const project = projectOf(service)
  if (project) {
    const flags = measured
      .filter((other) => projectOf(other) === project)
      .flatMap((other) => ['--limit-memory', `${composeName(view, other)}=${limitOf(other)}`])
    return inProject(step`run \`shoal protect ${flags}\``)
  }
  return stackOf(service.spec)
    ? remedy(`set \`deploy.resources.limits.memory: ${limitOf(service)}\` in the stack file, and deploy again`)
    : remedy(step`run shoal service update --limit-memory ${limitOf(service)} ${serviceName(service)}`)
}
