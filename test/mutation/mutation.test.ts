import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { instrument, sample } from './mutants.js'
import { MutationRun } from './mutation-run.js'
import { TEST_PROCESS } from './test-runner.js'

const SOURCE = `
  export function plan(a: Task, tasks: Task[]): string {
    if (!a.isWanted || (a.slot > 1 && tasks.some((task) => task.nodeId))) return a.name || 'unnamed'
    log.info('planned', { isFirst: a.slot === 0 })
    return a.slot > 1 ? \`task\${tasks.length === 1 ? '' : 's'}\` : ''
  }`

test('each operand of a condition has two mutants; defaults, log fields and the words of a message have none', (t) => {
  const { mutants } = instrument('plan.ts', SOURCE, 0)
  t.deepEqual(
    mutants.filter(({ value }) => value).map(({ line, condition }) => `${line}: ${condition}`),
    ['3: a.isWanted', '3: a.slot > 1', '3: tasks.some((task) => task.nodeId)', '3: task.nodeId', '5: a.slot > 1'],
  )
  t.is(new Set(mutants.map(({ name }) => name)).size, 10)
})

test('a seed gives the same sample after lines have moved, and another seed does not', (t) => {
  const names = (source: string, seed: number): string[] =>
    sample(instrument('plan.ts', source, 0).mutants, seed, 4).map(({ name }) => name)
  t.is(names(SOURCE, 1).length, 4)
  t.deepEqual(names(`\n\n${SOURCE}`, 1), names(SOURCE, 1))
  t.notDeepEqual(names(SOURCE, 2), names(SOURCE, 1))
})

test('a mutant is killed only by a test that fails with it and passes without it', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-mutation-'))
  const { code, mutants } = instrument(
    'a.ts',
    `const a = (checked, unchecked) => [checked ? 1 : 0, unchecked ? 1 : 0]
     const b = (loops, exits) => { while (loops); if (exits) process.exit(0) }
     const c = (flaky) => (flaky ? 1 : 0)`,
    0,
  )
  const run = new MutationRun(mutants, 2000)
  t.teardown(() => {
    run.stop()
    rmSync(dir, { recursive: true })
  })
  const bundle = join(dir, 'a.mjs')
  writeFileSync(
    bundle,
    `import test from '${TEST_PROCESS}'
     import { mkdirSync } from 'node:fs'
     ${code}
     test('a', (t) => t.is(a(false, false)[0], 0))
     test('b', (t) => t.falsy(b(false, false)))
     test('passes once', (t) => t.falsy(mkdirSync('${dir}/once') ?? c(false)))
     test('fails', (t) => t.fail(String(a(true, true))))`,
  )
  const { tests, failures } = await run.baseline({ name: 'file', bundle, needsOwnProcess: false })
  t.deepEqual(failures, ['fails: 1,1'])
  run.add(tests)
  const results: Record<string, string> = {}
  for (const mutant of mutants) {
    const { status, detail } = await run.test(mutant, Number.POSITIVE_INFINITY)
    if (mutant.value) results[mutant.condition] = `${status}, ${detail}`
    else t.is(status, 'no coverage')
  }
  t.deepEqual(results, {
    checked: 'killed, file: a',
    unchecked: 'survived, ran 1 of 1 covering tests',
    loops: 'killed, file: b (timeout)',
    exits: 'killed, file: b',
    flaky: 'survived, ran 1 of 1 covering tests',
  })
  t.deepEqual(await run.test(mutants[1]!, 0), { status: 'survived', detail: 'ran 0 of 1 covering tests' })
})
