import test from 'ava'

const script = new URL('../../../scripts/manager-parts.mjs', import.meta.url).href
const { managerPartErrors } = await import(script)

/** The import is "FILE TARGET", within src/manager. */
const errors = (pair: string, ...exceptions: string[]): string =>
  managerPartErrors([pair.split(' ').map((path) => `src/manager/${path}`)], exceptions).join()

test('a part may import itself and those before it', (t) => {
  t.is(errors('scheduler/a.ts store/index.js'), '')
  t.is(errors('deploys/stacks/a.ts gateway/index.js'), '')
  t.is(errors('control/a.ts alerts/index.js'), '')
  t.is(errors('manager.ts control/index.js'), '')
})

test('an import of a later part is refused', (t) => {
  t.regex(errors('orchestrator/a.ts project-policy/index.js'), /the part "swarm" may not import "projects"$/)
  t.regex(errors('volumes/a.ts gateway/labels.js'), /the part "data" may not import "gateway"$/)
  t.regex(errors('alerts/a.ts control/index.js'), /the part "operations" may not import "control"$/)
})

test("a file that is assigned by its name does not belong to its folder's part", (t) => {
  t.is(errors('ipam/a.ts problems/contract.js'), '')
  t.regex(errors('ipam/a.ts problems/monitor.js'), /may not import "operations"$/)
  t.regex(errors('problems/contract.ts volumes/index.js'), /the part "swarm" may not import "data"$/)
})

test('an exception is accepted only while it is needed', (t) => {
  t.is(errors('orchestrator/a.ts releases/index.js', 'orchestrator/a.ts'), '')
  t.regex(errors('orchestrator/a.ts store/index.js', 'orchestrator/a.ts'), /^orchestrator\/a.ts imports no later part/)
})

test('a new folder needs a part', (t) => {
  t.regex(errors('new/a.ts store/index.js'), /^add src\/manager\/new to a part/)
})
