import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { setSharedContext } from '../../src/cli/context/current.js'
import { writeContext } from '../../src/cli/context/store.js'
import { currentLab } from '../../src/cli/lab/choice.js'
import { chooseLab, labNames, labOfEngine, labSocket } from '../../src/lab/index.js'

test('a command acts on the lab of the context, on the only one, or on "lab"', (t) => {
  t.is(chooseLab({ current: 'start', labs: ['lab', 'start'] }), 'start')
  t.is(chooseLab({ current: null, labs: ['start'] }), 'start')
  t.is(chooseLab({ current: null, labs: ['a', 'lab'] }), 'lab')
  t.is(chooseLab({ current: 'gone', labs: ['a', 'lab'] }), 'lab')
  t.is(chooseLab({ current: null, labs: [] }), 'lab')
  t.throws(() => chooseLab({ current: null, labs: ['a', 'b'] }), { message: /choose one of a, b with --name$/ })
  t.throws(() => chooseLab({ current: 'gone', labs: ['a'] }), { message: /"gone", which is gone: choose one of a / })
})

test('a removal means "lab", and is refused in the context of another lab', (t) => {
  const removed = (current: string | null, ...labs: string[]): string => chooseLab({ current, labs, removes: true })
  t.deepEqual([removed(null, 'start'), removed('lab', 'lab', 'start'), removed('gone', 'lab')], ['lab', 'lab', 'lab'])
  for (const labs of [['lab', 'start'], ['start']])
    t.throws(() => removed('start', ...labs), { message: /add --name start or --name lab$/ })
})

test('a lab is a directory with a record', (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-labs-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  for (const name of ['b', 'a', 'left', '.created']) mkdirSync(join(dir, name))
  for (const name of ['b', 'a']) writeFileSync(join(dir, name, 'lab.json'), '{}')
  t.deepEqual(labNames(dir), ['a', 'b'])
  t.deepEqual(labNames(join(dir, 'absent')), [])
})

test("the sockets of a lab and of its hosts are the lab's, and no other address is", (t) => {
  for (const path of ['a/shoal.sock', 'a/m1/shoal.sock', 'b/../a//shoal.sock'])
    t.is(labOfEngine(`unix:///var/lib/shoal-lab/${path}`), 'a')
  for (const address of ['unix:///var/lib/shoal-lab2/a/shoal.sock', 'unix:///var/run/docker.sock', 'tcp://a:2376'])
    t.is(labOfEngine(address), null)
})

test('the current lab follows flags, variables and the current context, in that order', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-lab-context-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  process.env.DOCKER_CONFIG = dir
  for (const name of ['DOCKER_HOST', 'SHOAL_HOST', 'DOCKER_CONTEXT']) delete process.env[name]
  const hostOf = (lab: string): string => `unix://${labSocket(lab)}`
  writeContext({ Name: 'class', Metadata: {}, Endpoints: { docker: { Host: hostOf('a') } } })
  t.is(await currentLab({}), null)
  setSharedContext('class')
  t.is(await currentLab({}), 'a')
  process.env.DOCKER_CONTEXT = 'later'
  t.is(await currentLab({}), null)
  process.env.DOCKER_HOST = hostOf('b')
  t.is(await currentLab({}), 'b')
  t.is(await currentLab({ context: 'class' }), 'a')
  await t.throwsAsync(currentLab({ context: 'typo' }), { message: /context not found/ })
})
