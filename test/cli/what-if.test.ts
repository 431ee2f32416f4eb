import test from 'ava'
import { forecastText } from '../../src/cli/node/what-if.js'
import type { FailureForecast, Reason } from '../../src/common/api/forecast.js'

const IMPACT = { Outcome: 'needs an operator', DowntimeSeconds: null, MaxLossSeconds: 0 } as const
const NO_MEMORY: Reason = { Kind: 'resources', Cause: 'no node has the memory', Remedy: 'add a node' }
const NO_STANDBY: Reason = { Kind: 'volume', Cause: 'data has no standby', Remedy: 'add a standby' }

function failure(Hostname: string, Reasons: readonly Reason[]): FailureForecast {
  const Services = ['db', 'web'].map((Name) => ({ ...IMPACT, Name, Reasons }))
  const Stacks = [{ ...IMPACT, Name: 'shop', Type: 'stack', Services } as const]
  return { Nodes: [{ ID: Hostname, Hostname }], Survives: false, KeepsQuorum: true, Reasons: [], Stacks }
}

test('a remedy that several services or hosts share is printed once', (t) => {
  t.is(
    forecastText({ Survives: false, Failures: [failure('m1', [NO_STANDBY, NO_MEMORY]), failure('m2', [NO_MEMORY])] }),
    `If m1 fails:
  stack shop: needs an operator
    db, web: data has no standby
      remedy: add a standby
    db, web: no node has the memory
      remedy: [1]

If m2 fails:
  stack shop: needs an operator
    db, web: no node has the memory
      remedy: [1]

Remedies:
  [1] add a node
`,
  )
})
