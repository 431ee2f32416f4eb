// Shoal is under Apache-2.0, so nothing that it links or bundles may be under the GPL alone.
import { readFileSync } from 'node:fs'
import test from 'ava'

const PERMISSIVE = /^(MIT|MIT-0|ISC|Apache-2\.0|0BSD|BSD-[23]-Clause|Unlicense)$/

/** They are development dependencies, but bundled into the dashboard's page. */
const IN_THE_PAGE = /^node_modules\/(preact|uplot|@xterm\/.*)$/

interface Locked {
  readonly dev?: boolean
  readonly license?: string
}

test('every npm package of the product has a permissive licence', (t) => {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8')) as { packages: Record<string, Locked> }
  const shipped = Object.entries(packages).filter(([dir, p]) => dir !== '' && (!p.dev || IN_THE_PAGE.test(dir)))
  t.true(shipped.length > 0)
  const others = shipped.filter(([, { license }]) => !license?.split(/[()]| OR /).some((l) => PERMISSIVE.test(l)))
  t.deepEqual(others, [])
})

test('native programs link only libraries whose licences were checked', (t) => {
  // The LGPL is among them: nettle and seccomp. packaging/README.md says what that asks of a publisher.
  const checked = ['archive', 'bz2', 'crypto', 'lzma', 'm', 'nettle', 'pcre2', 'seccomp', 'ssl', 'z', 'zstd']
  const linked = [...readFileSync('native/Makefile', 'utf8').matchAll(/ -l(?::lib)?(\w+)/g)].map((m) => m[1])
  t.deepEqual([...new Set(linked)].sort(), checked)
})
