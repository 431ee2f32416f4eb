import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { DECLARED_KINDS, declaredEntries } from './declared.js'
import { describeMissing, formatList, kindOf, missingEntries, parseList, recordedEntries } from './interface-list.js'

const recorded = recordedEntries().filter((e) => DECLARED_KINDS.includes(kindOf(e)))

test('every command, flag, setting and label of the previous release still exists', async (t) => {
  const missing = missingEntries(recorded, await declaredEntries('.'))
  t.is(missing.length, 0, describeMissing(missing))
})

test('a build that has lost a command, a flag, a setting and a label is noticed', async (t) => {
  const copy = mkdtempSync(join(tmpdir(), 'shoal-interface-'))
  t.teardown(() => rmSync(copy, { recursive: true }))
  cpSync('package.json', join(copy, 'package.json'))
  cpSync('build/src', join(copy, 'build/src'), { recursive: true, filter: (path) => !/\.(map|d\.ts)$/.test(path) })
  for (const path of ['node_modules', 'docs', 'build/proto']) symlinkSync(resolve(path), join(copy, path))
  const rename = (dir: string, from: string): void => {
    const files = readdirSync(join(copy, dir), { recursive: true, encoding: 'utf8' }).filter((f) => f.endsWith('.js'))
    for (const file of files.map((name) => join(copy, dir, name)))
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(from, `${from}-renamed`))
  }
  rename('build/src/cli', "command('logins")
  rename('build/src/cli', '--remove-locks')
  rename('build/src/daemon', "'swarm-raft-election-tick")
  rename('build/src', "'shoal.prefer-local")
  const missing = missingEntries(recorded, await declaredEntries(copy))
  t.deepEqual(missing.filter((e) => !e.startsWith('flags shoal swarm logins')).sort(), [
    'commands shoal swarm: logins',
    'flags shoal backup run: --remove-locks',
    'labels: shoal.prefer-local',
    'settings daemon.json: swarm-raft-election-tick',
  ])
})

test('a list is read as it was written, also with CRLF', (t) => {
  const all = recordedEntries().sort()
  t.deepEqual(parseList(formatList(all)), all)
  t.deepEqual(parseList(formatList(all).replaceAll('\n', '\r\n')), all)
})

test('a wildcard route serves the recorded routes below it, of its own method only', (t) => {
  const routes = ['routes GET: /plugins/{}/json', 'routes POST: /plugins/{}/set', 'routes GET: /plugins']
  t.deepEqual(missingEntries(routes, ['routes GET: /plugins/*']), routes.slice(1))
})
