// A Debian package of the bundled programs and the Node.js that runs this test, which has to be an official build.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { lab, ok, webImage } from '../integration/support.js'
import { STAGED } from '../support/programs.js'
import { requireRoot } from '../support/root.js'
import { Skip } from '../support/skip.js'

const script = (name: string) => import(resolve('scripts/package', name))
const { writeRuntime, DEBIAN_ARCHITECTURES } = await script('runtime.mjs')
const { arch } = process

const dir = realpathSync(mkdtempSync(join(tmpdir(), 'shoal-deb-')))
const tree = join(dir, 'tree')
const lib = join(tree, 'usr/lib/shoal')
let runtime: { license: string }

test.before(async () => {
  const release = (await script('node-release.mjs')).runningRelease()
  if (!release) throw new Skip(`${process.execPath} is not an official build of Node.js`)
  if (STAGED) cpSync(STAGED, lib, { recursive: true })
  else await (await script('stage.mjs')).stageProgram({ arch, lib, node: null })
  const prefix = join(dir, 'prefix')
  mkdirSync(prefix)
  writeFileSync(join(prefix, 'LICENSE'), "Another program's licence")
  runtime = writeRuntime({ arch, source: { ...release, prefix }, to: join(lib, 'runtime') })
})
test.after.always(() => rmSync(dir, { recursive: true }))

test('the package depends on no library but libc6, libgcc-s1 and libstdc++6', async (t) => {
  const { deb } = await script('deb.mjs')
  const file = deb({ tree, arch, version: '1.2.3', out: dir, level: 0, compression: 'none' })
  const depends = execFileSync('dpkg-deb', ['--field', file, 'Depends'], { encoding: 'utf8' }).trim()
  t.deepEqual(
    depends.split(', ').map((dependency) => dependency.split(' ')[0]),
    ['init-system-helpers', 'libc6', 'libgcc-s1', 'libstdc++6', 'passwd'],
  )
})

test("Node.js loads the package's libatomic, not the host's", (t) => {
  const env = { PATH: process.env.PATH }
  const ask = "require('fs').readFileSync('/proc/self/maps', 'utf8')"
  const maps = execFileSync(join(lib, 'runtime/node'), ['-p', ask], { env, encoding: 'utf8' })
  t.deepEqual([...new Set(maps.match(/\S*libatomic\S*/g))], [join(lib, 'runtime/lib/libatomic.so.1')])
})

test('without a licence beside Node.js, the package has that of Node.js and of each library', async (t) => {
  const text: string = (await script('copyright.mjs')).thirdPartyLicenses({ modules: new Set(), runtime })
  t.true(text.includes(readFileSync('packaging/licenses/node.txt', 'utf8')))
  t.false(text.includes('Another program'))
  t.regex(text, /its libatomic is in runtime\/lib\n[\s\S]*GCC RUNTIME LIBRARY EXCEPTION/)
  // Parts of Node.js itself, data sets and interfaces, and SQLite, which is in the public domain.
  const exempt = ['node', 'nbytes', 'ncrypto', 'cldr', 'tz', 'unicode', 'modules', 'napi', 'sqlite']
  const isCovered = (name: string): boolean =>
    new RegExp(`located at deps/\\S*${name}\\S*, is licensed|^${name} - Copyright`, 'im').test(runtime.license)
  t.deepEqual(
    Object.keys(process.versions).filter((name) => !exempt.includes(name) && !isCovered(name)),
    [],
    'update packaging/licenses/',
  )
})

test('the SBOM has libatomic, and a licence for each library of Node.js', async (t) => {
  const { components }: { components: { name: string; licenses?: object[] }[] } = (await script('sbom.mjs')).sbom({
    build: { version: '1.2.3', commit: 'abc' },
    architecture: DEBIAN_ARCHITECTURES[arch],
    modules: new Set(),
    runtime: { ...runtime, versions: process.versions },
  })
  const names = components.map(({ name }) => name)
  for (const name of ['node', 'libatomic1', 'libffi', 'lief']) t.true(names.includes(name), name)
  t.deepEqual(
    components.filter(({ licenses }) => !licenses),
    [],
  )
})

// The bundle has its own `request` in place of undici's (scripts/package/bundle.mjs).
test('the packaged daemon pushes to a registry, and pulls from it', async (t) => {
  requireRoot()
  const l = await lab('pkgd', '10.93.47', 1, 0, [], join(lib, 'bin/shoald'))
  t.teardown(() => l.down())
  const host = l.host('m1')
  const image = await webImage(l, host)
  const id = await ok(host, 'image', 'inspect', '--format', '{{.Id}}', image)
  await ok(host, 'rmi', image)
  t.regex(await ok(host, 'pull', image), /Pull complete/)
  t.is(await ok(host, 'image', 'inspect', '--format', '{{.Id}}', image), id)
})
