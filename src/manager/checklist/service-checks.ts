// The checks of the services' specifications.
import type { Service } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { isJob, stackOf } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { projectOf } from '../problems/projects.js'
import { type Check, failed, unknown } from './contract.js'

/** Whether the service is meant to keep running. */
export const isServer = (service: Service): boolean => !isJob(service) && service.spec?.mode?.replicated?.replicas !== 0

/** Whether the specification has a health check; null if it leaves that to the image. */
export function hasOwnHealthCheck({ spec }: Service): boolean | null {
  const [type] = spec?.task?.container?.healthcheck?.test ?? []
  return type ? type !== 'NONE' : null
}

export const healthChecks: Check = ({ services, imageHealthChecks }) => {
  const servers = services.filter(isServer)
  if (servers.length === 0) return null
  return servers.flatMap((service) => {
    const name = serviceName(service)
    const hasCheck = hasOwnHealthCheck(service) ?? imageHealthChecks.get(service.id)
    const project = projectOf(service)
    const advice = stackOf(service.spec)
      ? remedy(
          'add `healthcheck` in the Compose file, and deploy again',
          project &&
            step`to have unhealthy tasks replaced too, first run shoal protect --replace-unhealthy ${name.slice(project.length + 1)}`,
        )
      : remedy(step`add one with shoal service update --health-cmd COMMAND ${name}`)
    if (hasCheck === undefined)
      return unknown(
        `service ${name} has no health check of its own, and no task shows whether its image has one`,
        advice,
      )
    return hasCheck ? [] : failed(`service ${name} has no health check, so a task that hangs is not noticed`, advice)
  })
}

export const memoryLimits: Check = ({ services }) => {
  const servers = services.filter(isServer)
  if (servers.length === 0) return null
  return servers.flatMap((service) => {
    if (Number(service.spec?.task?.resources?.limits?.memoryBytes)) return []
    const name = serviceName(service)
    return failed(
      `service ${name} has no memory limit`,
      remedy(
        step`see the usage with \`shoal service stats\``,
        stackOf(service.spec)
          ? 'then set `deploy.resources.limits.memory` in the Compose file, and deploy again'
          : step`then run shoal service update --limit-memory SIZE ${name}`,
      ),
    )
  })
}
