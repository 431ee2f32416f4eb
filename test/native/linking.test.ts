// What the products ask of the machine that they run on: the oldest C library among the supported systems, and as good as no other library.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { nativeDirectory } from '../support/native-directory.js'
import { exec } from './helpers.js'

/** glibc of Ubuntu 20.04 and Debian 11; GCC_ is libgcc_s, which had all that C++ exceptions take long before. */
const LIMITS: Record<string, readonly number[]> = { GLIBC: [2, 31], GCC: [4, 2] }
/** Node itself needs these, so they are where it runs. */
const LIBRARIES = /^(libgcc_s\.so\.1|libc\.so\.6|ld-linux-[\w-]+\.so\.[12])$/

const products = readdirSync(nativeDirectory).filter((name) => name.startsWith('shoal') && !name.endsWith('-san'))

const isBeyond = (version: readonly number[], limit: readonly number[]): boolean => {
  const at = [0, 1].find((i) => (version[i] ?? 0) !== limit[i]) ?? 1
  return (version[at] ?? 0) > limit[at]!
}

test('versions are compared by their parts', (t) => {
  t.false(isBeyond([2, 31], [2, 31]))
  t.false(isBeyond([2, 4], [2, 31]))
  t.false(isBeyond([2, 2, 5], [2, 31]))
  t.true(isBeyond([2, 32], [2, 31]))
  t.true(isBeyond([3, 0], [2, 31]))
  t.false(isBeyond([3, 3], [4, 2]))
})

test('there is every product', (t) => {
  for (const name of ['compress', 'init', 'layer', 'relay', 'resolver', 'runtime', 'seccomp', 'shim', 'tls'])
    t.true(products.includes(`shoal-${name}`), name)
  t.true(products.includes('shoal.node'))
})

interface Needs {
  /** Sonames. */
  readonly libraries: readonly string[]
  /** symbol@VERSION of what no library gives that is as old as the oldest supported system. */
  readonly beyond: readonly string[]
  readonly symbols: number
}

async function needsOf(file: string): Promise<Needs> {
  const dynamic = await exec('readelf', ['-dW', file])
  const symbols = await exec('readelf', ['--dyn-syms', '-W', file])
  if (dynamic.code + symbols.code !== 0) throw new Error(dynamic.stderr + symbols.stderr)
  const wanted = [...symbols.stdout.matchAll(/ UND (\S+)@([A-Z]+)_([\d.]+)/g)]
  return {
    libraries: [...dynamic.stdout.matchAll(/\(NEEDED\).*\[(.+)\]/g)].map((m) => m[1]!),
    beyond: wanted
      .filter(([, , of, version]) => LIMITS[of!] && isBeyond(version!.split('.').map(Number), LIMITS[of!]!))
      .map(([, symbol, of, version]) => `${symbol}@${of}_${version}`),
    symbols: wanted.length,
  }
}

for (const name of products)
  test(`${name} loads with glibc 2.31 and without further packages`, async (t) => {
    const needs = await needsOf(join(nativeDirectory, name))
    t.log(needs.libraries.length === 0 ? 'static' : `${needs.libraries.join(', ')}; ${needs.symbols} symbols`)
    if (name === 'shoal.node') t.true(needs.symbols > 50, 'the list of symbols was read')
    else t.deepEqual(needs.libraries, [])
    t.deepEqual(
      needs.libraries.filter((l) => !LIBRARIES.test(l)),
      [],
    )
    t.deepEqual(needs.beyond, [])
  })
