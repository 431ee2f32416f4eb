// The command and the daemon on a Node.js that is too old, and the files that name the version.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { run } from '../support/run.js'

const needed = Number(JSON.parse(readFileSync('package.json', 'utf8')).engines.node.replace('>=', ''))
const older = `${needed - 1}.9.0`
const pretend = `data:text/javascript,Object.defineProperty(process.versions,'node',{value:'${older}'})`

for (const [name, program, variables] of [
  ['the command', 'bin/shoal', {}],
  ['the daemon', 'bin/shoald', {}],
  ['the daemon without its bundle', 'bin/shoald', { SHOAL_UNBUNDLED: '1' }],
  ['the set-up', 'scripts/setup.sh', {}],
] as const)
  test(`on an older Node.js, ${name} fails with one line`, async (t) => {
    const env = { ...process.env, ...variables, NODE_OPTIONS: `--import=${pretend}` }
    const { status, stdout, stderr } = await run('sh', [program, '--version'], { env })
    t.deepEqual({ status, stdout }, { status: 1, stdout: '' })
    t.regex(
      stderr,
      new RegExp(`^Shoal needs Node.js ${needed} or newer, and \\S+ is ${older}: install one from nodejs.org\n$`),
    )
  })

test('the manual and the workflow name the version of package.json', (t) => {
  for (const file of ['README.md', 'docs/manual/install.md', 'docs/reference/install.md', '.github/workflows/ci.yml']) {
    const named = [...readFileSync(file, 'utf8').matchAll(/(?:Node\.js |\bnode:)(\d+)/g)].map(([, major]) =>
      Number(major),
    )
    t.deepEqual([...new Set(named)], [needed], file)
  }
})
