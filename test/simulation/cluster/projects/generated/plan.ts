// Draws the plan of a seed. A plan depends on the seed's number alone, and never on what the product does.
import { intBetween, type Rng, seededRng } from '../../../../../src/common/index.js'
import { pick } from '../../../../integration/operations/generator.js'
import { ACTIONS, type ActionName } from './actions.js'
import { COLLEAGUE_COMMANDS, OVERLAP_EVENTS, type Overlap } from './colleague.js'
import { CUTOVER_STATES, type Fault } from './faults.js'
import { GOOD_RELEASE, type Project, type Protection, type ReleaseContents } from './project.js'

export interface Step {
  readonly action: ActionName
  readonly release: ReleaseContents
  readonly fault?: Fault | undefined
  /** What a second client does meanwhile. */
  readonly overlap?: Overlap | undefined
  /** If set, the next step begins this long after this one has begun, in ms. Otherwise it waits for all operations. */
  readonly nextAfterMs?: number | undefined
}

export interface Plan {
  /** The seed for ids and delays. */
  readonly seed: number
  /** Names that begin with m are managers. */
  readonly hosts: readonly string[]
  readonly project: Project
  readonly protection: Protection
  /** Whether `compose up` runs the project before its first deploy. */
  readonly startsWithCompose: boolean
  /** Whether a second project runs, whose name begins with that of the first. */
  readonly hasSecondProject: boolean
  readonly steps: readonly Step[]
  /** In a twin run, the steps before those whose cost is compared. */
  readonly preparation?: readonly Step[]
}

/** A project that starts at once, and has no other services than its database, its migration and its web server. */
export const SIMPLE_PROJECT: Project = {
  name: 'shop',
  migration: 'job',
  hasDependsOn: true,
  hasHealthChecks: true,
  replicas: 1,
  updateDelayMs: 0,
  databaseStartMs: 1000,
  warmUpMs: 0,
  exitsWithoutDatabase: false,
  exitsOnOtherSchema: false,
  workMs: 0,
  fetchesOrders: false,
  hasRedis: false,
  namesMigrations: false,
  hasInvoices: false,
  ingress: 'none',
  tablesPercent: 0,
}

export const NO_PROTECTION: Protection = { hasSize: false, rehearsal: 'none', hasStandby: false, hasHold: false }

/** The number of a seed's actions, without the first deploy, a first backup and the last deploy. */
const STEP_COUNT = 5
const WEIGHTED_ACTIONS = Object.entries(ACTIONS).flatMap(([name, { weight }]) =>
  Array<ActionName>(weight).fill(name as ActionName),
)

/** What operators often do next. Half of the actions that follow these are drawn from here. */
const FOLLOW_UPS: Partial<Record<ActionName, readonly ActionName[]>> = {
  release: ['release', 'rollback', 'rollback with data', 'restore a backup'],
  rollback: ['rollback with data', 'change a setting'],
  'rollback that keeps the data': ['rollback with data', 'change a setting'],
  'change a setting': ['bad setting', 'release'],
}

/** The duration of a long fault, in ms. The managers find the host down in that time, and a standby takes over. */
export const outageMs = ({ hasStandby }: Protection): number => (hasStandby ? 90_000 : 50_000)

/** Whether a seed is a twin run: one good release, restore or move, with a protection and without it. */
export const isTwinSeed = (seed: number): boolean => seed % 4 === 0

const chance = (rng: Rng, probability: number): boolean => rng.random() < probability

export function drawPlan(seed: number): Plan {
  const rng = seededRng(seed ^ 0x5eed)
  // Further generators keep these draws from changing the others.
  const extras = seededRng(seed ^ 0xca11)
  const code = seededRng(seed ^ 0xc0e0)
  const team = seededRng(seed ^ 0x7ea3)
  const project = {
    ...drawProject(rng),
    fetchesOrders: chance(extras, 0.7),
    hasRedis: chance(extras, 0.3),
    namesMigrations: chance(code, 0.5),
  }
  if (isTwinSeed(seed)) return (seed % 8 === 0 ? drawDataTwinPlan : drawTwinPlan)(seed, rng, project)
  const hosts = pick(rng, ['m1', 'm1', 'm1 w1', 'm1 m2 m3', 'm1 m2 m3']).split(' ')
  const hasSize = chance(rng, 0.85)
  const protection: Protection = {
    hasSize,
    rehearsal: hasSize ? pick(rng, ['none', 'flag', 'setting', 'setting', 'schedule'] as const) : 'none',
    hasStandby: hasSize && hosts.length === 3 && chance(rng, 0.6),
    hasHold: chance(rng, 0.3),
  }
  const rates = { fault: pick(rng, [0, 0.3, 0.7]), overlap: pick(rng, [0, 0, 0.3]) }
  const steps = drawActions(rng).map((action): Step => {
    const drawn = { ...drawRelease(rng), lacksMigration: project.namesMigrations && chance(code, 0.5) }
    const failsLate = project.workMs > 0 && drawn.defect !== 'none' && chance(extras, 0.25)
    const release = failsLate ? { ...drawn, defect: 'worker exits' as const } : drawn
    const hasCutover = action === 'release' && protection.rehearsal !== 'none'
    const fault = chance(rng, rates.fault) ? drawFault(rng, protection, hasCutover ? release : null) : undefined
    const mayOverlap = action === 'release' && project.migration === 'job' && protection.rehearsal !== 'schedule'
    const overlap = mayOverlap && chance(team, 0.3) ? drawOverlap(team) : undefined
    return {
      action,
      release: overlap ? { ...release, migrationMs: 20_000 } : release,
      fault,
      overlap,
      nextAfterMs: chance(rng, rates.overlap) ? intBetween(rng, 3000, 40_000) : undefined,
    }
  })
  const startsWithCompose = project.replicas === 1 && chance(rng, 0.15)
  return { seed, hosts, project, protection, startsWithCompose, hasSecondProject: chance(rng, 0.15), steps }
}

function drawActions(rng: Rng): ActionName[] {
  const actions: ActionName[] = ['release']
  while (actions.length < STEP_COUNT) {
    const followUps = FOLLOW_UPS[actions.at(-1)!]
    actions.push(pick(rng, followUps && chance(rng, 0.5) ? followUps : WEIGHTED_ACTIONS))
  }
  // A restore is of most interest if releases have followed its backup.
  return actions.includes('restore a backup') ? ['backup', ...actions] : actions
}

function drawProject(rng: Rng): Omit<Project, 'fetchesOrders' | 'hasRedis' | 'namesMigrations'> {
  const replicas = pick(rng, [1, 1, 3])
  return {
    name: 'shop',
    migration: pick(rng, ['job', 'job', 'at start'] as const),
    hasDependsOn: chance(rng, 0.7),
    hasHealthChecks: chance(rng, 0.5),
    replicas,
    updateDelayMs: replicas > 1 ? pick(rng, [0, 40_000]) : 0,
    databaseStartMs: pick(rng, [1000, 1000, 12_000]),
    warmUpMs: pick(rng, [0, 0, 15_000]),
    exitsWithoutDatabase: chance(rng, 0.4),
    exitsOnOtherSchema: chance(rng, 0.3),
    workMs: pick(rng, [0, 0, 0, 3000, 3000, 70_000]),
    hasInvoices: chance(rng, 0.3),
    ingress: pick(rng, ['none', 'none', 'port', 'tunnel'] as const),
    tablesPercent: pick(rng, [0, 0, 0, 10, 40]),
  }
}

function drawRelease(rng: Rng): ReleaseContents {
  const defect = chance(rng, 0.55)
    ? 'none'
    : pick(rng, ['migration fails', 'migration fails', 'server exits', 'server answers 500'] as const)
  return { defect, isOnlyInProduction: chance(rng, 0.75), migrationMs: pick(rng, [2000, 2000, 20_000]) }
}

const drawOverlap = (rng: Rng): Overlap => ({
  command: chance(rng, 0.4) ? 'deploy' : pick(rng, COLLEAGUE_COMMANDS),
  isSimultaneous: chance(rng, 0.25),
  event: pick(rng, OVERLAP_EVENTS),
  interruptsJobs: chance(rng, 0.15),
})

/** `release` is that of an action with a cutover. Most of its faults are in a state that this release reaches. */
function drawFault(rng: Rng, protection: Protection, release: ReleaseContents | null): Fault {
  const kind = chance(rng, 0.55)
    ? 'power failure'
    : pick(rng, ['daemon crash', 'partition', 'cancel', 'SIGINT', 'SIGKILL'] as const)
  const unreached = release?.defect === 'none' ? ['restoring', 'rolling back'] : ['syncing', 'released']
  const states = CUTOVER_STATES.filter((state) => !unreached.includes(state))
  const at = release && chance(rng, 0.8) ? pick(rng, states) : intBetween(rng, 1, release ? 100 : 25)
  const delayMs = at === 'updating' ? intBetween(rng, 0, 8000) : 0
  return {
    kind,
    victim: pick(rng, ['leader', 'home', 'home'] as const),
    durationMs: pick(rng, [5000, outageMs(protection)]),
    at,
    delayMs,
  }
}

/** The actions of twin runs that replace or move the data, each with those that it needs before it. */
export const DATA_TWINS = {
  'restore a backup': ['backup', 'release'],
  'restore a point': ['release'],
  'rollback with data': ['release'],
  move: [],
} satisfies Partial<Record<ActionName, readonly ActionName[]>>

/** The plan of the protected half of a twin run that restores or moves the data. */
function drawDataTwinPlan(seed: number, rng: Rng, project: Project): Plan {
  const added = pick<Partial<Protection>>(rng, [{ rehearsal: 'setting' }, { hasStandby: true }, { hasHold: true }])
  const action = pick(rng, Object.keys(DATA_TWINS) as (keyof typeof DATA_TWINS)[])
  return {
    seed,
    hosts: added.hasStandby ? ['m1', 'm2', 'm3'] : action === 'move' ? ['m1', 'w1'] : ['m1'],
    project,
    protection: { ...NO_PROTECTION, hasSize: true, ...added },
    startsWithCompose: false,
    hasSecondProject: false,
    preparation: DATA_TWINS[action].map((earlier) => ({ action: earlier, release: GOOD_RELEASE })),
    steps: [{ action, release: GOOD_RELEASE }],
  }
}

/** The plan of the protected half of a twin run that deploys a release. */
function drawTwinPlan(seed: number, rng: Rng, project: Project): Plan {
  const added = pick<Partial<Protection>>(rng, [
    { rehearsal: 'flag' },
    { rehearsal: 'setting' },
    { rehearsal: 'setting' },
    { rehearsal: 'schedule' },
    { hasStandby: true },
    { hasHold: true },
  ])
  const actions: ActionName[] = project.hasInvoices ? ['run the invoices', 'release'] : ['release']
  return {
    seed,
    hosts: added.hasStandby ? ['m1', 'm2', 'm3'] : ['m1'],
    project,
    protection: { ...NO_PROTECTION, hasSize: true, ...added },
    startsWithCompose: false,
    hasSecondProject: false,
    steps: actions.map((action) => ({ action, release: GOOD_RELEASE })),
  }
}
