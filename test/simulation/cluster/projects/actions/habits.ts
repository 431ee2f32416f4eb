// Removing a stack, the commands of Compose, one-off containers, restarts, remedies and faults.
import { pick } from '../../../../integration/operations/generator.js'
import { isSecondCopy } from '../checks/compose.js'
import { changesState } from '../checks/remedies.js'
import { composeContainers, ONE_OFF_COMMAND, oneOffContainers } from '../containers.js'
import { chance } from '../draw-project.js'
import type { Disturbance } from '../steps.js'
import { deploy, edit, isDeployed } from './releases.js'
import { type Action, drawFault, type Team } from './team.js'

export const hasOneOff = ({ cluster, name }: Team): boolean => oneOffContainers(cluster.operator.sim, name).length > 0
const isUp = ({ cluster, name }: Team): boolean => composeContainers(cluster.operator.sim, name).length > 0
/** Whether the project has secrets or configs. Compose mounts them from the host, which lacks the laptop's files. */
const hasLocalFiles = ({ project }: Team): boolean => Object.values(project.services).some((s) => s.secret || s.config)
const contextOf = ({ composeHost }: Team): { on?: string } => (composeHost === 'm1' ? {} : { on: composeHost })

/** Ends the command or the leader during a phase of the deployment. */
function inPhase({ rng, cluster }: Team, phase: string): Disturbance {
  if (cluster.rates.fault === 0 || chance(rng, 0.5)) return { phase, signal: pick(rng, ['INT', 'KILL', 'KILL']) }
  return { phase, fault: { ...drawFault(rng), name: 'daemon crash', victim: 'leader' } }
}

export async function composeUp(team: Team): Promise<boolean> {
  const context = contextOf(team)
  const hasData = team.stack.composeReleases.length > 0
  const command = await team.admin('compose up -d', context)
  if (command && isSecondCopy(command)) return false
  const hasStarted = command?.status === 0
  // The host lacks the checkout's files, such as a secret.
  if (!hasStarted && !hasData) return team.admin('compose down', context).then(() => false)
  await team.write('compose')
  if (chance(team.rng, 0.2))
    await team.admin(team.stack.composeReleases.length > 0 ? 'compose stop' : 'compose down', context)
  return hasStarted
}

export async function composeRun(team: Team): Promise<boolean> {
  const { rng } = team
  const line = `compose run ${chance(rng, 0.5) ? '--rm ' : ''}${chance(rng, 0.7) ? '--no-deps ' : ''}web ${ONE_OFF_COMMAND}`
  const hasRun = await team.perform({ shoal: line, in: team.checkouts.at(-1)!, ...contextOf(team), background: true })
  if (chance(rng, 0.8)) await team.perform({ exit: team.name })
  return !!hasRun
}

export const restart = (team: Team, service: string): Promise<boolean> =>
  team.admin(`service restart ${team.name}_${service}`).then((command) => command?.status === 0)

export const HABIT_ACTIONS: readonly Action[] = [
  {
    name: 'stack rm',
    weight: (team) => isDeployed(team) && 6,
    run: (team) => team.succeeds(`stack rm ${chance(team.rng, 0.2) ? '--volumes ' : ''}${team.name}`),
  },
  {
    name: 'compose up',
    weight: (team) => (isDeployed(team) || isUp(team) || hasLocalFiles(team) ? 0.7 : 25),
    run: composeUp,
  },
  { name: 'compose run', weight: (team) => (isDeployed(team) ? !hasOneOff(team) && 2 : 6), run: composeRun },
  {
    name: 'take over',
    features: ['projectTasks'],
    weight: (team) => isUp(team) && !isDeployed(team) && 30,
    async run(team) {
      if (chance(team.rng, 0.3)) await edit(team)
      const command = await deploy(team, '', { as: undefined })
      return command?.status === 0 && command.stdout.includes('Takeover')
    },
  },
  {
    name: 'disturb a takeover',
    weight: (team) => isUp(team) && !isDeployed(team) && 20,
    async run(team) {
      const meanwhile = inPhase(team, pick(team.rng, ['takeover', 'takeover', 'services']))
      return (await deploy(team, '', { as: undefined, meanwhile }))?.isDisturbed ?? false
    },
  },
  {
    name: 'disturb a conversion',
    weight: (team) =>
      isDeployed(team) && team.volumes.length > 0 && !team.checkout?.protection().labels['shoal.size'] && 3,
    async run(team) {
      await team.admin('protect --size 512M --backup daily')
      return (await deploy(team, '', { meanwhile: inPhase(team, 'convert') }))?.isDisturbed ?? false
    },
  },
  {
    name: 'start a one-off container',
    enters: 'one-off container',
    weight: (team) => isDeployed(team) && !hasOneOff(team) && 3,
    async run(team) {
      const flags = pick(team.rng, ['', '', '', '--volumes ro '])
      const shoal = `service run ${flags}${team.name}_${pick(team.rng, team.servers)} ${ONE_OFF_COMMAND}`
      return !!(await team.perform({ shoal, in: team.checkouts.at(-1)!, ...team.caller(), background: true }))
    },
  },
  {
    name: 'write in a one-off container',
    weight: (team) => hasOneOff(team) && 8,
    async run(team) {
      const hasWritten = await team.write('one-off')
      if (chance(team.rng, 0.6)) await team.perform({ exit: team.name })
      return hasWritten
    },
  },
  {
    name: 'run a remedy',
    weight: ({ cluster: { operator } }) =>
      operator.remedies.length > 0 && (operator.remedies.some(changesState) ? 30 : 3),
    async run({ cluster: { operator }, rng, perform }) {
      const { line } = pick(rng, operator.remedies)
      // The remedy is recorded without its IDs, which depend on earlier steps.
      const command = await perform({ remedy: line.replace(/ --(point|copy) .*/, ' --$1') })
      return typeof command !== 'boolean' && command.status === 0
    },
  },
  {
    name: 'fault',
    weight: (team) => team.cluster.rates.fault > 0 && isDeployed(team) && 1.5,
    run: async (team) => !!(await team.perform({ fault: drawFault(team.rng) })),
  },
  {
    name: 'isolate a node',
    enters: 'isolated node',
    // Two managers have no quorum without one of them.
    weight: (team) =>
      isDeployed(team) && !team.isolatedHost && team.hosts.length > 1 && team.managers.length !== 2 && 0.5,
    async run(team) {
      team.isolatedHost = pick(team.rng, team.hosts.slice(1))
      return true
    },
  },
  {
    name: 'fault during a deploy',
    weight: (team) => team.cluster.rates.fault > 0 && 2,
    async run(team) {
      await edit(team)
      return (await deploy(team, '', { meanwhile: team.disturbance('deploy', 'fault') }))?.isDisturbed ?? false
    },
  },
  {
    name: 'wait for a periodic point',
    weight: (team) => team.hasPoints && 0.5,
    run: async (team) => !!(await team.perform({ wait: 310 })),
  },
]
