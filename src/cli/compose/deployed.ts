// Finds out whether a project is deployed as a stack, and refuses the verbs that a stack lacks (docs/reference/project-commands.md).
import { type DeployedJson, secondCopyText } from '../../common/api/compose-host.js'
import { type Container, isOneOff, LABEL, type Project, scaleOf } from '../../compose/index.js'
import { isOfProject, isOneOffService, type Service, STACK } from '../../compose/stack/types.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from './context.js'

const STOP = 'use "shoal compose stop"'
const REMOVE = 'To stop it, run "shoal compose stop". To remove it and keep its data, run "shoal stack rm STACK"'

/** What to do instead of each verb that does not apply to a stack. */
const REMEDIES = {
  down: REMOVE,
  rm: REMOVE,
  kill: `To stop it, ${STOP}. To signal a process, use "shoal compose exec SERVICE kill -s SIGNAL PID"`,
  pause: `Tasks cannot be paused: ${STOP}`,
  unpause: 'To start stopped services, use "shoal compose start"',
  wait: 'To wait for a deploy and its jobs, use "shoal stack wait STACK". For the exit status of a command, use "shoal compose run"',
  events: 'Use "shoal timeline --stack STACK", or "shoal events"',
  images: 'Use "shoal stack services STACK"',
  scale: 'Use "shoal service scale STACK_SERVICE=NUMBER"',
  watch: 'To send changed files, run "shoal deploy". To develop on a separate copy, choose another name with -p',
} as const

type Verb = keyof typeof REMEDIES

/** The error of a verb that does not apply to a stack. */
export const stackRefusal = (stack: string, verb: Verb): Exit =>
  new Exit(
    1,
    `project ${stack} is deployed as a stack, which "compose ${verb}" does not act on. ${REMEDIES[verb].replace('STACK', stack)}`,
  )

/** @throws Exit if the verb would apply to the project's stack, and cannot. `down` and `watch` check their flags first. */
export async function refuseForStack(context: Context, verb: string): Promise<void> {
  if (!(verb in REMEDIES) || verb === 'down' || verb === 'watch') return
  if (await context.usesStack({ oneOff: verb === 'rm' })) throw stackRefusal(context.projectOrName().name, verb as Verb)
}

/** Refuses new containers for a deployed project, as the daemon does, but before any pull or build. @throws Exit */
export async function refuseSecondCopy(
  context: Context,
  project: Project,
  { containers, untouched }: { readonly containers: readonly Container[]; readonly untouched: readonly string[] },
): Promise<void> {
  if (!(await context.deployed()).IsDeployed) return
  const existing = new Set(containers.filter((c) => !isOneOff(c)).map((c) => c.Labels[LABEL.service]))
  const addsService = Object.entries(project.services).some(
    ([name, service]) => !existing.has(name) && !untouched.includes(name) && scaleOf(service) > 0,
  )
  if ((await context.usesStack()) || addsService) throw new Exit(1, secondCopyText(project.name))
}

/** Asks the daemon. A user who may not see the stack gets the same answer as for none. */
export async function fetchDeployed(api: Api, name: string): Promise<DeployedJson> {
  api.setProject(name)
  return api.get<DeployedJson>(`/shoal/stacks/${encodeURIComponent(name)}/deployed`).catch(async (error: unknown) => {
    if (!isResponse(error)) throw error
    // Of the daemons without the route, only a manager knows.
    const IsDeployed = error.status === 404 && (await deployedProjects(api)).includes(name)
    return { IsDeployed, IsManager: IsDeployed, HasContainers: false }
  })
}

/** The names of the deployed projects. Empty on a node that is no manager. */
export async function deployedProjects(api: Api): Promise<string[]> {
  const services = await api.get<Service[]>('/services', { filters: { label: [STACK.namespace] } }).catch((error) => {
    if (!isResponse(error)) throw error
    return []
  })
  const specs = services.map(({ Spec }) => Spec).filter((spec) => isOfProject(spec) && !isOneOffService(spec))
  return [...new Set(specs.map(({ Labels }) => Labels[STACK.namespace]!))].sort()
}

/** Whether the daemon has answered with this error. */
const isResponse = (error: unknown): error is ApiError => error instanceof ApiError && error.status !== 0
