// The service of `shoal protect --test` (docs/reference/rehearsals.md, "Your own test"). Pure.
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import { TEST_KEY } from '../../common/rules/rehearse-setting.js'
import { isMapping, type Project, withEnabled } from '../../compose/index.js'
import { Exit } from '../command.js'
import { EXTENSION } from './path-settings.js'

/** Returns the name of the project's test, or "". */
export function testOf({ extensions }: Project): string {
  const settings = extensions[EXTENSION]
  return isMapping(settings) ? String(settings[TEST_KEY] ?? '') : ''
}

/** Says why a service cannot be the test, with the remedy; "" if it can. */
export function testObstacle(project: Project, name: string): string {
  const all = { ...project.disabled, ...project.services }
  if (!Object.hasOwn(all, name))
    return `no such service: ${name}: the project has ${Object.keys(all).sort().join(', ')}`
  const { ports, labels, deploy, restart = '', depends_on: dependencies = {} } = all[name]!
  if (ports?.length || DOMAIN_LABEL in { ...labels, ...deploy?.labels } || /^(always|unless-stopped)$/.test(restart))
    return `service ${name} has a port, a domain or \`restart: always\`, and a test never runs in production: name a service that exits when it is done`
  const dependent = Object.keys(project.services).find((other) => project.services[other]!.depends_on?.[name])
  if (dependent)
    return `service ${dependent} depends on ${name}, and a test never runs in production: remove that dependency`
  const inactive = Object.keys(dependencies).find(
    (other) => other in project.disabled && dependencies[other]!.required !== false,
  )
  return inactive
    ? `the test ${name} depends on ${inactive}, whose profile is not active: remove that dependency or the profile`
    : ''
}

/**
 * Enables the project's test, and gives it no replicas. So the cluster keeps its definition, image, files and secrets for scheduled
 * updates, and production never runs it. @throws Exit with the line of a mistake
 */
export function withTestService(project: Project): Project {
  const name = testOf(project)
  if (name === '') return project
  const obstacle = testObstacle(project, name)
  if (obstacle) throw new Exit(1, project.withLocation([EXTENSION, TEST_KEY], obstacle))
  const enabled = withEnabled(project, [name])
  const { profiles, scale, deploy: given, ...service } = enabled.services[name]!
  const { mode, restart_policy, ...deploy } = given ?? {}
  const test = { ...service, restart: 'no', healthcheck: { disable: true }, deploy: { ...deploy, replicas: 0 } }
  return { ...enabled, services: { ...enabled.services, [name]: test } }
}
