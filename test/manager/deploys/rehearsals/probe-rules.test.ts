// What a rehearsal expects of tasks and pages.
import test from 'ava'
import { ProbeFailure, ServiceSpec, Task, TaskState, UpdateConfig } from '#proto'
import { NO_RESPONSE } from '../../../../src/common/rules/startup.js'
import {
  comparedFailures,
  comparedPage,
  countedFailures,
  ERROR_WAIT_MS,
  failsPage,
  failureTexts,
  isShared,
  monitorPeriodMs,
  type Page,
  pagesToRequest,
  productionLimitMs,
  productionPages,
  retryMs,
  visitedHost,
} from '../../../../src/manager/deploys/rehearsals/probe-rules.js'
import { fatalExit, type Slot } from '../../../../src/manager/deploys/rehearsals/task-exits.js'

test('the second exit of a slot is fatal, and so is the first without a restart', (t) => {
  const slot = (key: number, exitCount: number, desiredState: TaskState = TaskState.TASK_RUNNING): Slot => ({
    key,
    exitCount,
    task: Task.create({ desiredState }),
    exited: undefined,
  })
  const isFatal = (...slots: Slot[]): boolean => fatalExit(slots, [slot(1, 3)]) !== undefined
  t.false(isFatal(slot(1, 4), slot(2, 1)))
  t.true(isFatal(slot(1, 5)))
  t.true(isFatal(slot(1, 3), slot(2, 2)))
  t.true(isFatal(slot(1, 4, TaskState.TASK_SHUTDOWN)))
  t.false(isFatal(slot(1, 3, TaskState.TASK_SHUTDOWN)))
})

test('the monitor period on a copy is 30 s, unless the service has its own', (t) => {
  const periodOf = (update: Partial<UpdateConfig> | null): number =>
    monitorPeriodMs(ServiceSpec.create({ update: update && UpdateConfig.create(update) }))
  t.deepEqual(
    [null, { parallelism: 2 }, { monitor: 1e9 }, { monitor: 90e9 }].map(periodOf),
    [30_000, 30_000, 1000, 90_000],
  )
})

test('a page is requested again for longer while its application may be starting', (t) => {
  const limits = (group: string, known: number | null): number[] =>
    [404, 500, 502, NO_RESPONSE].map((status) => retryMs(ProbeFailure.create({ group, status }), 900_000, known))
  t.deepEqual(limits('pages', 200), [ERROR_WAIT_MS, ERROR_WAIT_MS, 900_000, 900_000])
  t.deepEqual(limits('root', null), [ERROR_WAIT_MS, ERROR_WAIT_MS, 900_000, 900_000])
  t.deepEqual(limits('root', 200), [120_000, ERROR_WAIT_MS, 900_000, 900_000])
  t.deepEqual(limits('root', 503), [ERROR_WAIT_MS, ERROR_WAIT_MS, 120_000, 120_000])
})

const counts = (byPath: Record<string, number>) =>
  Object.entries(byPath).map(([Path, Requests]) => ({ Path, Requests }))

test("a route's requests are its root, and then the paths that all gateways have answered most often", (t) => {
  const reports = [
    { Route: 'a.test', Paths: counts({ '/a': 5, '/b': 4, '/': 3 }), ApiPaths: [] },
    { Route: 'a.test', Paths: counts({ '/b': 4 }), ApiPaths: counts({ '/v1/me': 3 }) },
    { Route: 'b.test', Paths: counts({ '/c': 9 }), ApiPaths: [] },
  ]
  const pathsOf = (path: string): string[] => pagesToRequest({ name: 'a.test', path }, reports).map((one) => one.path)
  t.deepEqual([pathsOf(''), pathsOf('/api')], [['/', '/v1/me', '/b', '/a'], ['/api/']])
})

/** The statuses of a path with the present and the new revision. A path below /v1 or /hooks is one of API clients. */
type Answers = Record<string, readonly [present: number, next: number]>

/** Runs the rules as a rehearsal does. `compared`: the revision passes, but only after the second copy. */
function verdictOf(answers: Answers): 'passed' | 'compared' | 'failed' {
  const visited = counts(Object.fromEntries(Object.keys(answers).map((path) => [path, 3])))
  const ApiPaths = visited.filter(({ Path }) => /^\/(v1|hooks)\//.test(Path))
  const report = { Route: 'a.test', Paths: visited.filter((entry) => !ApiPaths.includes(entry)), ApiPaths }
  const request = (pages: readonly Page[], revision: 0 | 1): ProbeFailure[] =>
    countedFailures(
      pages
        .map((one) => ProbeFailure.create({ ...one, route: 'a.test', status: answers[one.path]?.[revision] ?? 200 }))
        .filter((one) => failsPage(one, responseWith(one.status), { Path: '' })),
    )
  const failures = request(pagesToRequest({ name: 'a.test', path: '' }, [report]), 1)
  if (failures.length === 0) return 'passed'
  return comparedFailures(failures, request(failures.map(comparedPage), 0)).own.length > 0 ? 'failed' : 'compared'
}

const VERDICTS: readonly [string, Answers, ReturnType<typeof verdictOf>][] = [
  ['asks for a login', { '/': [200, 302], '/a': [200, 401], '/v1/me': [401, 403] }, 'passed'],
  ['forbids its pages', { '/a': [200, 403], '/b': [200, 403] }, 'failed'],
  ['forbids private pages as before', { '/a': [403, 403], '/b': [403, 403] }, 'compared'],
  ['has no root any more', { '/': [200, 404] }, 'failed'],
  ['has never had a root', { '/': [404, 404] }, 'compared'],
  ['breaks one page', { '/a': [200, 200], '/b': [200, 500] }, 'failed'],
  ['hangs on one page', { '/a': [302, NO_RESPONSE] }, 'failed'],
  ['removes its only other page', { '/a': [200, 404] }, 'passed'],
  ['removes two of four pages', { '/a': [200, 404], '/b': [200, 404], '/c': [200, 200] }, 'passed'],
  ['has only its root left', { '/a': [200, 404], '/b.html': [302, 404] }, 'failed'],
  ['has new hashes', { '/d/1f/a.json': [200, 404], '/d/1f/b.json': [200, 404], '/1f.wasm': [200, 404] }, 'passed'],
  ['hides private pages as before', { '/a': [404, 404], '/b': [404, 404], '/c': [200, 404] }, 'compared'],
  ['has lost its API', { '/a': [200, 200], '/v1/me': [401, 404], '/v1/feeds': [405, 404] }, 'failed'],
  ['has lost one of two APIs', { '/v1/me': [401, 401], '/v1/a': [401, 401], '/hooks/a': [405, 404] }, 'failed'],
  ['has lost an API with private paths', { '/v1/me': [401, 404], '/v1/a': [404, 404], '/v1/b': [404, 404] }, 'failed'],
  ['keeps an API with private paths', { '/v1/me': [401, 401], '/v1/a': [404, 404], '/v1/b': [404, 404] }, 'compared'],
  ['answers a wrong method with 404', { '/v1/me': [401, 401], '/v1/entries': [405, 404] }, 'passed'],
  ['breaks one path of its API', { '/v1/me': [401, 401], '/v1/a': [401, 500] }, 'failed'],
  ['has never coped with a GET', { '/hooks/a': [500, 500] }, 'compared'],
]
for (const [name, answers, expected] of VERDICTS)
  test(`a release that ${name} has ${expected === 'compared' ? 'passed after the comparison' : expected}`, (t) =>
    void t.is(verdictOf(answers), expected))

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

function responseWith(Status: number, Failure = Status > 0 && Status < 400 ? '' : `status ${Status}`) {
  return { Status, Failure, IsClosed: false }
}

const opened = (...paths: string[]) => paths.map((Path, i) => ({ Path, Requests: 100 - i }))
const ROUTE = { name: 'a.test', path: '', check: { Path: '' } }

test('production gets its check, its root and the ten pages that browsers have opened most', (t) => {
  const pages = Array.from({ length: 12 }, (_, i) => `/${i}`)
  const report = { Route: 'a.test', Paths: opened('/cron'), ApiPaths: opened('/hook'), Pages: opened('/', ...pages) }
  t.deepEqual(
    productionPages({ ...ROUTE, check: { Path: '/up' } }, [report], 'a.test').map(({ path }) => path),
    ['/up', '/', ...pages.slice(0, 10)],
  )
})

test('a wildcard is requested at the name that visitors use most, with the pages of that name', (t) => {
  const route = { ...ROUTE, name: '*.a.test' }
  const report = (Host: string, ...paths: string[]) => ({
    Route: '*.a.test',
    Paths: [],
    ApiPaths: [],
    Host,
    Pages: opened(...paths),
  })
  const reports = [report('x.a.test', '/x'), report('y.a.test', '/y', '/z')]
  const host = visitedHost(route, reports)!
  t.deepEqual([host, ...productionPages(route, reports, host).map(({ path }) => path)], ['y.a.test', '/', '/y', '/z'])
})

test('400, 403 and endless redirects count as 404 does, and 401 and 429 fail no page', (t) => {
  const report = { Route: 'a.test', Paths: [], ApiPaths: [], Pages: opened('/a', '/b', '/c') }
  const pages = productionPages(ROUTE, [report], 'a.test')
  const failed = (response: ReturnType<typeof responseWith>, ...paths: string[]): number =>
    countedFailures(
      pages
        .filter((one) => paths.includes(one.path) && failsPage(one, response, ROUTE.check))
        .map((one) => ProbeFailure.create({ ...one, route: 'a.test', status: response.Status })),
    ).length
  for (const response of [responseWith(400), responseWith(403), responseWith(404), responseWith(302, 'endless')])
    t.deepEqual([failed(response, '/a'), failed(response, '/a', '/b', '/c'), failed(response, '/')], [0, 3, 1])
  for (const status of [302, 401, 429]) t.is(failed(responseWith(status), '/', '/a', '/b', '/c'), 0)
  t.is(failed(responseWith(500), '/a'), 1)
  t.false(failsPage({ ...pages[1]!, isSlow: true }, responseWith(0), ROUTE.check), 'a slow page may time out')
})

test('in production, only the first page can say that the application is starting', (t) => {
  const pages = productionPages(ROUTE, [{ Route: 'a.test', Paths: [], ApiPaths: [], Pages: opened('/a') }], 'a.test')
  const limits = { startingWaitMs: 45_000, errorWaitMs: 3000, failsOnLoopback: true }
  const limitMs = (index: number, status: number, IsOnLoopback = false): number =>
    productionLimitMs(
      pages,
      ProbeFailure.create({ ...pages[index], status }),
      { ...responseWith(status), IsOnLoopback },
      limits,
    )
  t.deepEqual([limitMs(0, 502), limitMs(0, 0), limitMs(0, 500), limitMs(0, 0, true)], [45_000, 45_000, 3000, 10_000])
  t.deepEqual([limitMs(1, 502), limitMs(1, 0)], [3000, 14_000])
})
