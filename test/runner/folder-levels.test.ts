import test from 'ava'

const script = new URL('../../../scripts/folder-levels.mjs', import.meta.url).href
const { commonToolErrors, folderLevelErrors, managerDrawingErrors } = await import(script)

/** Each import is "FILE TARGET", within src/manager. */
const errors = (...imports: string[]): string[] =>
  folderLevelErrors(imports.map((pair) => pair.split(' ').map((path) => `src/manager/${path}`)))

test('imports that point downwards are accepted', (t) => {
  t.deepEqual(errors('manager.ts control/a.ts', 'control/a.ts x/a.ts', 'x/a.ts store/a.ts', 'x/a.ts contract.ts'), [])
})

test('a cycle of folders is refused, also if no file is in a cycle', (t) => {
  t.deepEqual(errors('x/a.ts y/a.ts', 'y/b.ts x/b.ts'), [
    'import cycle: src/manager/x/a.ts imports manager/y/, src/manager/y/b.ts imports manager/x/',
  ])
})

test('only the assembly may import the control API or the assembly', (t) => {
  t.is(errors('x/a.ts control/a.ts', 'x/a.ts manager.ts').length, 2)
})

test('every package is checked, and its folders are told from those of the same name in another', (t) => {
  const down = ['src/cli/x/a.ts', 'src/cli/y/inner/a.ts']
  t.is(folderLevelErrors([down, ['src/cli/y/b.ts', 'src/cli/x/b.ts']]).length, 1)
  t.deepEqual(folderLevelErrors([down, ['src/engine/y/b.ts', 'src/engine/x/b.ts']]), [])
})

test('outside the manager, folders may import the files directly in their package', (t) => {
  t.deepEqual(folderLevelErrors([['src/cli/x/a.ts', 'src/cli/flags.ts']]), [])
})

test('a general tool may not import a rule of the product', (t) => {
  const rule = 'src/common/rules/quota.js'
  const files = ['clock.ts', 'index.ts', 'api/status.ts']
  t.deepEqual(commonToolErrors(files.map((file) => [`src/common/${file}`, rule])), [
    `src/common/clock.ts imports ${rule}: move it to that folder, since it is no general tool`,
  ])
})

test('the drawing of the manager has every folder, before those that it imports', (t) => {
  const page = '## The manager\n\n    features │ x  y\n    state    │ z\n'
  const errors = (from: string, to: string) =>
    managerDrawingErrors([[`src/manager/${from}/a.ts`, `src/manager/${to}/b.js`]], page).join()
  t.is(errors('x', 'y'), '')
  t.is(errors('y', 'z'), '')
  t.regex(errors('y', 'x'), /draws before manager\/y/)
  t.regex(errors('z', 'y'), /draws before manager\/z/)
  t.regex(errors('new', 'z'), /^add manager\/new/)
})
