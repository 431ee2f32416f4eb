// Rehearsed deploys: of the team's project, and of the store, whose clients and migrations the simulation plays.
import { intBetween } from '../../../../../src/common/index.js'
import { pick } from '../../../../integration/operations/generator.js'
import { chance } from '../draw-project.js'
import { STORE } from '../rehearsed-store.js'
import type { Disturbance, RehearsalStep } from '../steps.js'
import { deploy, edit, spoil } from './releases.js'
import { type Action, drawFault, type Team } from './team.js'

const PHASES = ['rehearse', 'stop', 'services', 'services', 'check', 'release', 'restore']
const KINDS = ['good', 'rows', 'production', 'slow', 'page', 'hang', 'port'] as const
const COMMANDS = [
  `stack cancel ${STORE}`,
  'deploy --rehearse',
  `service restart ${STORE}_db`,
  `volume move ${STORE}_data.group m2`,
]

function drawDisturbance({ rng }: Team): Disturbance {
  const when = { phase: pick(rng, PHASES), afterMs: pick(rng, [0, intBetween(rng, 1, 4000)]) }
  if (chance(rng, 0.15)) return { ...when, signal: 'KILL' }
  if (chance(rng, 0.15)) return { phase: 'rehearse', registryOffSeconds: pick(rng, [5, 60]) }
  if (chance(rng, 0.3)) return { ...when, shoal: pick(rng, COMMANDS) }
  return chance(rng, 0.3) ? { ...when, homeOffSeconds: pick(rng, [5, 45, 100]) } : { ...when, fault: drawFault(rng) }
}

async function rehearse(
  team: Team,
  kind: RehearsalStep['rehearse'],
  given?: Disturbance,
  isScheduled = false,
): Promise<boolean> {
  const { fault, signal, command } = team.cluster.rates
  const meanwhile = given ?? (chance(team.rng, 4 * (fault + signal + command)) ? drawDisturbance(team) : undefined)
  const result = await team.perform({
    rehearse: kind,
    ...(isScheduled && { isScheduled }),
    ...(meanwhile && { meanwhile }),
  })
  return typeof result !== 'boolean' && (!given || result.isDisturbed)
}

export const REHEARSAL_ACTIONS: readonly Action[] = [
  { name: 'rehearse a good release', weight: () => 0.4, run: (team) => rehearse(team, 'good') },
  { name: 'rehearse a release that fails on real rows', weight: () => 0.3, run: (team) => rehearse(team, 'rows') },
  {
    name: 'rehearse a release that fails in production',
    weight: () => 0.5,
    run: (team) => rehearse(team, 'production'),
  },
  { name: 'rehearse a release that breaks one page', weight: () => 0.15, run: (team) => rehearse(team, 'page') },
  {
    name: 'rehearse a release that hangs',
    weight: () => 0.15,
    run: (team) => rehearse(team, pick(team.rng, ['hang', 'port'] as const)),
  },
  { name: 'rehearse a slow migration', weight: () => 0.3, run: (team) => rehearse(team, 'slow') },
  {
    name: 'update on a schedule',
    weight: () => 0.6,
    run: (team) => rehearse(team, pick(team.rng, KINDS), undefined, true),
  },
  {
    name: 'deploy during a rehearsal',
    weight: () => 0.4,
    run: (team) =>
      rehearse(team, pick(team.rng, KINDS), {
        phase: pick(team.rng, PHASES.slice(0, 5)),
        shoal: pick(team.rng, COMMANDS.slice(0, 2)),
      }),
  },
  {
    name: 'rehearse the project',
    weight: (team) => (team.hasPoints ? 1.5 : 0.1),
    async run(team) {
      await edit(team)
      if (chance(team.rng, 0.4)) await spoil(team)
      // These writes would bypass the gateway.
      return (await deploy(team, '--rehearse', { writes: undefined }))?.status === 0
    },
  },
]
