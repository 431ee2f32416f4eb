import test from 'ava'
import { transformSync } from 'esbuild'
import { ImportGraph } from './import-graph.js'

const PACKAGE = {
  'index.js': `export * from './a.js'; export * from './deep.js'; export { b as renamed, type B } from './b.js'
    export * as space from './c.js'; export type { T } from './types.js'; import { d } from './d.js'; export const own = d`,
  'a.js': "import { helper } from './helper.js'; export async function a() { return helper }",
  'deep.js': "export * from './e.js'; export * from './index.js'",
  'b.js': 'export const b = 1',
  'c.js': 'export const c = 1',
  'd.js': 'export const d = 1',
  'e.js': 'export class E {}; export const { hidden } = { hidden: 1 }',
  'helper.js': 'export const helper = 1',
}
const EVERYTHING = 'a b c d deep e helper index'

function graphWith(source: string): ImportGraph {
  const options = { loader: 'ts', tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: true } } } as const
  const sources = Object.entries({ ...PACKAGE, 'test.js': source })
  return new ImportGraph(new Map(sources.map(([path, text]) => [path, transformSync(text, options).code])))
}

const namesOf = (paths: Set<string>): string =>
  [...paths]
    .map((path) => path.replace('.js', ''))
    .filter((name) => name !== 'test')
    .sort()
    .join(' ')

for (const [source, used] of [
  ["import { a } from './index.js'", 'a helper index'],
  ["import {\n  renamed as b,\n  E,\n} from './index.js'", 'b deep e index'],
  ["import { space } from './index.js'", 'c index'],
  ["import { own } from './index.js'", 'd index'],
  ["import type { B } from './index.js'", ''],
  ["import { type B } from './index.js'", ''],
  ["import './a.js'; import b, { x } from './b.js'", 'a b helper'],
  ["import * as all from './index.js'", EVERYTHING],
  ["const load = () => import('./index.js')", EVERYTHING],
  ["import { hidden } from './index.js'", EVERYTHING],
] as const)
  test(`${source.replaceAll(/\s+/g, ' ')} uses ${used || 'nothing'}`, (t) => {
    t.is(namesOf(graphWith(source).usedBy('test.js')), used)
  })

test('an import of one name loads the whole package', (t) => {
  t.is(namesOf(graphWith("import { a } from './index.js'").loadedBy('test.js')), EVERYTHING)
})
