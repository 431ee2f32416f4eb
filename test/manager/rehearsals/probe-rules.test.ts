// What a rehearsal expects of ports and pages.
import test from 'ava'
import { ProbeFailure, Task } from '#proto'
import { fatalExit } from '../../../src/manager/rehearsals/port-probes.js'
import {
  ERROR_WAIT_MS,
  failureTexts,
  isFailedPage,
  isShared,
  NO_RESPONSE,
  OTHER_PORTS_WAIT_MS,
  type PortFacts,
  pathsToRequest,
  portResult,
  retryMs,
} from '../../../src/manager/rehearsals/probe-rules.js'

const PORTS: readonly [string, Partial<PortFacts>, ReturnType<typeof portResult>][] = [
  ['all its ports and another one', { open: [80, 443, 9090] }, 'open'],
  ['no port yet', {}, 'waiting'],
  ['no port in time', { isOverdue: true }, 'closed'],
  ['only its metrics port so far', { open: [9090], openMs: OTHER_PORTS_WAIT_MS - 1 }, 'waiting'],
  ['only its metrics port for long', { open: [9090], openMs: OTHER_PORTS_WAIT_MS }, 'other'],
  ['another port at the deadline', { open: [81], isOverdue: true }, 'other'],
]
for (const [name, facts, expected] of PORTS)
  test(`a service with ${name} is ${expected}`, (t) =>
    void t.is(portResult({ expected: [80, 9090], open: [], openMs: 0, isOverdue: false, ...facts }), expected))

test('the second exit of a slot is fatal, and the first is not', (t) => {
  const isFatal = (...slots: number[]): boolean =>
    fatalExit(slots.map((slot, i) => Task.create({ slot, nodeId: `n${i}` }))) !== undefined
  t.deepEqual([isFatal(1), isFatal(1, 2), isFatal(0, 0), isFatal(1, 2, 1)], [false, false, false, true])
})

const PAGES: readonly [status: number, failsRoot: boolean, failsOther: boolean, mayBeStarting: boolean][] = [
  [200, false, false, false],
  [302, false, false, false],
  [401, false, false, false],
  [404, true, false, false],
  [500, true, true, false],
  [502, true, true, true],
  [503, true, true, true],
  [NO_RESPONSE, true, true, true],
]
for (const [status, failsRoot, failsOther, mayBeStarting] of PAGES)
  test(`status ${status} fails ${failsOther ? 'any' : failsRoot ? 'only the root' : 'no'} page`, (t) => {
    t.deepEqual([isFailedPage(status, true), isFailedPage(status, false)], [failsRoot, failsOther])
    t.is(retryMs(status, 99_000), mayBeStarting ? 99_000 : ERROR_WAIT_MS)
  })

test("a route's requests are its root, and then the paths that all gateways have answered most often", (t) => {
  const report = (Route: string, counts: Record<string, number>) => ({
    Route,
    Paths: Object.entries(counts).map(([Path, Requests]) => ({ Path, Requests })),
  })
  const reports = [
    report('a.test', { '/a': 5, '/b': 4, '/': 3 }),
    report('a.test', { '/b': 4 }),
    report('b.test', { '/c': 9 }),
  ]
  t.deepEqual(pathsToRequest({ name: 'a.test', path: '' }, reports), ['/', '/b', '/a'])
  t.deepEqual(pathsToRequest({ name: 'a.test', path: '/api' }, reports), ['/api/'])
})

const page = (path: string, status: number, route = 'a.test'): ProbeFailure =>
  ProbeFailure.create({ service: 'web', route, path, status, message: `status ${status}` })
const port = (service: string): ProbeFailure => ProbeFailure.create({ service, message: 'it has not opened port 80' })

const COMPARISONS: readonly [string, ProbeFailure, ProbeFailure, boolean][] = [
  ['another error of the page', page('/', 500), page('/', 502), true],
  ['the same 404', page('/', 404), page('/', 404), true],
  ['a 404 in place of the error', page('/', 500), page('/', 404), false],
  ['an error of another page', page('/cart', 500), page('/', 500), false],
  ['an error of another domain', page('/', 500), page('/', 500, 'b.test'), false],
  ['the same closed port', port('web'), port('web'), true],
  ['a closed port of another service', port('web'), port('db'), false],
]
for (const [name, failure, present, expected] of COMPARISONS)
  test(`${name} in the present revision ${expected ? 'excuses' : 'does not excuse'} a failure`, (t) =>
    void t.is(isShared(failure, [present]), expected))

test('the texts of failures name no path other than the root', (t) => {
  const pages = [page('/feed/token', 500), page('/', 404), page('/cart', 503), page('/api/token', 500, 'a.test/api')]
  t.deepEqual(
    failureTexts([port('web'), ...pages]).map(({ text }) => text),
    [
      'it has not opened port 80',
      'a.test/ has failed: status 404, and 2 pages of a.test that visitors use have failed: status 500',
      'a page of a.test/api that visitors use has failed: status 500',
    ],
  )
})
