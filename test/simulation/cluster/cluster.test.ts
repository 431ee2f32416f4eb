import { readdirSync, readFileSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import { MANAGER_FEATURES } from '../../../src/manager/features.js'
import { ACTIONS, FAULTS } from '../../integration/operations/generator.js'
import { testSeed } from '../../support/seed.js'
import type { Scenario } from './contract.js'
import { PLANTS, planted } from './plants.js'
import { type Action, ACTIONS as PROJECT_ACTIONS } from './projects/generated/actions.js'
import { PROJECT_PLANTS } from './projects/generated/plants.js'
import { LATE_FAILURE_PLANTS } from './projects/late-failures/plants.js'
import { type Result, runScenario } from './run.js'
import { formatScenario, generate, parseScenario, scenarioOf } from './scenario.js'
import { shrink } from './shrink.js'
import { faults } from './workloads/faults.js'
import { WORKLOADS } from './workloads/index.js'

const SCENARIOS = 'test/simulation/cluster/scenarios'
const all = WORKLOADS.flatMap((workload) => workload.actions)
const moving = all.filter(({ name }) => /^(move|drain|update writer)$/.test(name))

async function passes(t: ExecutionContext, scenario: Scenario): Promise<Result> {
  const result = await runScenario(scenario)
  t.deepEqual(
    result.violations,
    [],
    `npm run soak -- cluster-simulation --trace --file FILE, with:\n${formatScenario(scenario)}`,
  )
  return result
}

test('every feature of the manager has actions', (t) => {
  const covered = [
    ...WORKLOADS.flatMap((workload) => (workload.actions.length > 0 && workload.features) || []),
    ...Object.values<Action>(PROJECT_ACTIONS).flatMap((action) => action.features ?? []),
  ]
  t.deepEqual(
    MANAGER_FEATURES.map(([name]) => name).filter((name) => !covered.includes(name)),
    [],
  )
})

test('names are unique, and the steps of the operations soak are simulated unless they need a real host', (t) => {
  const names = new Set(all.map((action) => action.name))
  t.is(names.size, all.length)
  t.deepEqual(
    [...ACTIONS, ...FAULTS].filter((name) => !names.has(name)),
    ['prune', 'prune copies', 'update certificate'],
  )
})

test('a scenario is read as it was printed', (t) => {
  t.deepEqual(parseScenario(`# comment\r\n${formatScenario(generate(7))}\r\n`), generate(7))
  t.throws(() => parseScenario('seed 1\npower-off'), { message: /invalid step "power-off"/ })
})

test('a failure shrinks to the steps that cause it', async (t) => {
  const scenario = scenarioOf(7, [...moving, ...faults.actions])
  const causes = [9, 40, 41].map((i) => scenario.steps[i]!.seed)
  const { steps } = await shrink(scenario, async (s) =>
    causes.every((seed) => s.steps.some((step) => step.seed === seed)),
  )
  t.deepEqual(
    steps.map((step) => step.seed),
    causes,
  )
  t.true(steps.every((step) => step.atS < 65))
})

test('the planted bugs fit the code', (t) => {
  for (const plants of [PLANTS, PROJECT_PLANTS, LATE_FAILURE_PLANTS])
    for (const [name, { file }] of Object.entries(plants))
      t.notThrows(() => planted(name, readFileSync(`build/src/${file}`, 'utf8'), plants))
})

test.serial('a scenario repeats exactly, also with certificates and backups, and another seed does not', async (t) => {
  const scenario = parseScenario(`seed 1
    0s renew certificate, 0s, any, 1
    0s restore, 0s, any, 1
    0s deploy, 0s, any, 1
    2s power-off, 20s, leader, 1`)
  const first = await passes(t, scenario)
  t.not((await passes(t, { ...scenario, seed: 4 })).digest, first.digest)
  t.deepEqual(await runScenario(scenario), first)
})

test.serial('without homes, the checks find lost writes and second writers', async (t) => {
  const violated = async (fault: string): Promise<string | undefined> => {
    const scenario = parseScenario(`seed 1\n5s ${fault}, 40s, db, 1`)
    return (await runScenario(scenario, { cluster: { volumeHomes: false } })).violations.map((v) => v.check).join()
  }
  t.regex((await violated('power-off'))!, /\bdata\b/)
  t.is(await violated('isolation'), 'single-writer')
})

for (const file of readdirSync(SCENARIOS)) {
  const text = readFileSync(`${SCENARIOS}/${file}`, 'utf8')
  test.serial(text.slice(2, text.indexOf('\n')), async (t) => void (await passes(t, parseScenario(text))))
}

test.serial('under faults, moves succeed and fail, and no write is lost', async (t) => {
  const scenario = scenarioOf(11, [...moving, ...faults.actions])
  const moves = (await passes(t, scenario)).succeeded.filter((name) => name === 'move').length
  t.true(moves > 3 && moves < scenario.steps.filter((step) => step.name === 'move').length, `${moves} moves`)
})

// Each has its own scenario, so that a new workload changes no other. A round has at least six actions.
for (const workload of WORKLOADS.filter((w) => w !== faults && w.actions.length > 0)) {
  const own = workload.actions.every((a) => a.isFault) ? [...workload.actions, ...moving] : workload.actions
  const { name } = own[0]!
  test.serial(`under faults, the checks hold for the workload with "${name}"`, async (t) => {
    const seed = testSeed() + Buffer.from(name).reduce((sum, byte) => sum + byte)
    const scenario = scenarioOf(seed, [...own, ...faults.actions], Math.ceil(own.length / 6))
    const ownFaults = own.filter((a) => a.isFault).map((fault, i) => ({ ...scenario.steps[i]!, name: fault.name }))
    const { succeeded } = await passes(t, { seed, steps: [...scenario.steps, ...ownFaults] })
    t.true(
      workload.actions.some((action) => succeeded.includes(action.name)),
      'all of its actions were refused',
    )
  })
}
