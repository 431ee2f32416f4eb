// Draws the steps of a run. Each action is chosen by what the model expects at that time, so that most have something to act on.

import { type Rng, seededRng } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { COMPOSE_ACTIONS } from './actions/compose.js'
import { COPY_ACTIONS } from './actions/copies.js'
import { composeRun, composeUp, HABIT_ACTIONS, restart } from './actions/habits.js'
import { PART_ACTIONS } from './actions/parts.js'
import { PATH_ACTIONS } from './actions/paths.js'
import { REHEARSAL_ACTIONS } from './actions/rehearsals.js'
import { deploy, RELEASE_ACTIONS } from './actions/releases.js'
import { type Action, type Rates, Team } from './actions/team.js'
import { UPDATE_ACTIONS } from './actions/updates.js'
import { DEPLOYER_ACTIONS, SIZE_FLAGS, VOLUME_ACTIONS } from './actions/volumes.js'
import { deployerOf } from './checks/deployers.js'
import { chance, drawProject, drawUpdates } from './draw-project.js'
import { Pairs, type State, statesOf } from './pairs.js'
import { PROJECT_NAMES } from './project.js'
import { type Result, type RunOptions, runScript } from './run.js'

export const ACTIONS: readonly Action[] = [
  ...RELEASE_ACTIONS,
  ...PART_ACTIONS,
  ...PATH_ACTIONS,
  ...VOLUME_ACTIONS,
  ...DEPLOYER_ACTIONS,
  ...HABIT_ACTIONS,
  ...COMPOSE_ACTIONS,
  ...COPY_ACTIONS,
  ...REHEARSAL_ACTIONS,
  ...UPDATE_ACTIONS,
]

/** How many actions and new projects a seed has by default. */
const LENGTH = 16
/** The share of the draws that are among the missing pairs, while the project's states have any. */
const MISSING_PAIR_SHARE = 0.4
/** How much more often an action is drawn that enters a state, while all pairs of that state are missing. */
const ENTRY_FACTOR = 3
const TOPOLOGIES = ['m1 m2 m3', 'm1 m2 m3', 'm1 m2', 'm1 w1', 'm1', 'm1']

/** How often each action has run, how often it has taken effect, and in which states it has run. */
export class Tally {
  readonly counts = new Map(ACTIONS.map(({ name }) => [name, { runs: 0, effects: 0 }]))
  readonly pairs = new Pairs(ACTIONS.map(({ name }) => name))

  get total(): number {
    return [...this.counts.values()].reduce((sum, { runs }) => sum + runs, 0)
  }

  get withoutEffect(): string[] {
    return [...this.counts].filter(([, { effects }]) => effects === 0).map(([name]) => name)
  }
}

export interface GeneratorOptions extends RunOptions {
  readonly tally: Tally
  readonly length?: number | undefined
  /** The names of actions that are drawn far more often. */
  readonly favoured?: () => readonly string[]
}

/** Runs the actions of a seed. A seed has its own weights and rates, so that its actions meet often. */
export function runSeed(
  seed: number,
  { tally, favoured, length = LENGTH, ...options }: GeneratorOptions,
): Promise<Result> {
  const rng = seededRng(seed ^ 0x5eed)
  const factors = new Map(ACTIONS.map(({ name }) => [name, pick(rng, [0.1, 1, 1, 4])]))
  const rate = (): number => pick(rng, [0, 0.03, 0.12])
  const rates: Rates = { fault: rate(), signal: rate(), command: rate(), writes: pick(rng, [0, 0.2, 0.6]) }
  const teamCount = pick(rng, [1, 2])
  return runScript(
    { seed, hosts: pick(rng, TOPOLOGIES) },
    async (perform, operator) => {
      const names = [...PROJECT_NAMES]
      let teams: Team[] = []
      for (let i = 0; i < length; i++) {
        teams = teams.filter((team) => team.checkout)
        if (teams.length < teamCount && names.length > 0) {
          const isFirst = names.length === PROJECT_NAMES.length
          teams.push(new Team(names.shift()!, chance(rng, 0.4), { operator, perform, rng, rates }))
          await begin(teams.at(-1)!, isFirst)
          continue
        }
        // The team of the last action mostly goes on.
        if (chance(rng, 0.25)) teams.reverse()
        const [team] = teams
        if (!team) return
        const more = favoured?.() ?? []
        const states = statesOf(team)
        const action = drawAction(team, states, tally.pairs, (name) => (more.includes(name) ? 100 : factors.get(name)!))
        const count = tally.counts.get(action.name)!
        count.runs++
        if (await action.run(team)) count.effects++
        // A node is isolated only once the action has a command.
        tally.pairs.add(
          action.name,
          states.filter((state) => state !== 'isolated node' || !team.isolatedHost),
        )
        await use(team, action.restartChance)
      }
      for (const team of teams)
        for (const service of team.checkout ? runningServers(team) : []) await restart(team, service)
    },
    options,
  )
}

/** Lets the application write and restarts a task, between two actions. */
async function use(team: Team, restartChance = 0.15): Promise<void> {
  const { rng } = team
  if (team.checkout && chance(rng, 0.7)) await team.write()
  const servers = team.checkout && !team.isolatedHost ? runningServers(team) : []
  if (servers.length > 0 && !team.stack.mayBeBroken && chance(rng, restartChance))
    await restart(team, pick(rng, servers))
}

const runningServers = ({ servers, stack }: Team): string[] => servers.filter((name) => !stack.stopped.has(name))

/** Draws an action by its weight and the seed's factor, or one that has not yet run in one of the project's states. */
function drawAction(team: Team, states: readonly State[], pairs: Pairs, factorOf: (name: string) => number): Action {
  const possible = ACTIONS.filter((action) => action.weight(team))
  pairs.offer(
    possible.map(({ name }) => name),
    states,
  )
  const missing = ({ name }: Action): number => pairs.missing(name, states)
  if (possible.some(missing) && chance(team.rng, MISSING_PAIR_SHARE)) return drawWeighted(team.rng, possible, missing)
  const entryFactor = ({ enters }: Action): number =>
    enters && !states.includes(enters) ? 1 + (ENTRY_FACTOR - 1) * pairs.missingShare(enters) : 1
  return drawWeighted(team.rng, possible, (a) => Number(a.weight(team)) * factorOf(a.name) * entryFactor(a))
}

/** Creates a project and its deployer, and deploys it or starts it with Compose. */
async function begin(team: Team, isFirst: boolean): Promise<void> {
  const { rng, name, hasDeployer } = team
  await team.setProject(drawProject(rng, name, { isOfDeployer: hasDeployer }))
  if (isFirst) {
    await team.admin('access enable --ssh-only')
    await team.admin('backup target add main /mnt/backups')
    await team.admin('gateway enable')
  }
  if (team.project.services.dns)
    for (const [i, host] of team.hosts.entries())
      await team.admin(`node update --label-add shoal.public-address=203.0.113.${i + 1} ${host}`)
  if (hasDeployer) {
    await team.admin(`user create ${deployerOf(name)} --role deployer --stack ${name}`)
    const grants = `--backup-target default --backup-target main --bind /srv/${name}/db --domain ${name.replace('_', '-')}.internal`
    if (chance(rng, 0.95)) await team.admin(`stack allow ${name} ${grants}`)
  }
  if (chance(rng, hasDeployer ? 0.85 : 0.7))
    await team.admin(`protect ${SIZE_FLAGS}${chance(rng, 0.3) ? ' --backup daily' : ''}`)
  if (team.sharedImage === 'pulled' && chance(rng, 0.7)) await team.admin(`protect ${drawUpdates(rng)}`)
  if (chance(rng, 0.12)) await (chance(rng, 0.7) ? composeUp(team) : composeRun(team))
  else await deploy(team).then(() => use(team))
}

function drawWeighted<T>(rng: Rng, items: readonly T[], weightOf: (item: T) => number): T {
  const weights = items.map(weightOf)
  let rest = rng.random() * weights.reduce((sum, weight) => sum + weight)
  return items.find((_, i) => {
    rest -= weights[i]!
    return rest < 0
  })!
}
