// How a rehearsal verifies a service, and which ports it expects.
import test from 'ava'
import { HealthConfig, Schedule } from '#proto'
import {
  expectedPorts,
  type ObservedService,
  type Verification,
  verificationsOf,
} from '../../../src/manager/releases/verification.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'

const check = (...test: string[]): ServiceOptions => ({ container: { healthcheck: HealthConfig.create({ test }) } })
const job: ServiceOptions = { mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } } }
const schedule = Schedule.create({ cron: '@daily' })

const CASES: readonly [string, ServiceOptions, ObservedService, Verification][] = [
  ['a domain', { labels: { 'shoal.domain': 'shop.test:3000' }, ...check('CMD', 'true') }, {}, 'domain'],
  ['its own health check', check('CMD', 'true'), { ports: [80] }, 'health_check'],
  ["its image's health check", {}, { hasHealthCheck: true, ports: [80] }, 'health_check'],
  ['a disabled health check and a port', check('NONE'), { hasHealthCheck: true, ports: [80] }, 'port'],
  ['no port', {}, { hasHealthCheck: false, ports: [] }, 'none'],
  ['ports that nobody has read', {}, { hasHealthCheck: false }, 'unknown'],
  ['the mode of a job', job, {}, 'exit_status'],
  ['a schedule', { ...job, spec: { schedule } }, {}, 'none'],
]

for (const [name, options, observed, expected] of CASES)
  test(`a service with ${name} has the verification ${expected}`, (t) => {
    const found = verificationsOf([serviceSpec('shop_web', options)], new Map([['shop_web', observed]]))
    t.deepEqual([...found], [['shop_web', expected]])
  })

test('an ephemeral port is expected only of a service without another', (t) => {
  t.deepEqual([[5672, 41_234], [50_051], []].map(expectedPorts), [[5672], [50_051], []])
})
