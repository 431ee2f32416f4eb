// Commands and requests of scripts that were written for 0.3.0.
import test from 'ava'
import { object } from '../../src/api/body.js'
import { updateSpec, words } from '../../src/cli/service/flags.js'

const port = (PublishedPort: number, TargetPort = 80) => ({ Protocol: 'tcp', TargetPort, PublishedPort })
const SPEC = {
  TaskTemplate: { ContainerSpec: { CapabilityAdd: ['CAP_SYS_ADMIN'] } },
  EndpointSpec: { Ports: [port(8080), port(8443, 443)] },
}

test('apostrophes inside two words are no pair of quotes', (t) => {
  t.deepEqual(words("--greeting=it's --name=O'Neil"), ["--greeting=it's", "--name=O'Neil"])
  t.deepEqual(words("it's 'a b'"), ["it's", 'a b'])
  t.deepEqual(words("-m'a b' --name='c d'e"), ['-ma b', '--name=c de'])
})

test('an empty --publish-rm removes nothing', (t) => {
  t.like(updateSpec(SPEC, { publishRm: [''] }), SPEC)
})

test("the API clamps Windows' limits and a terminal's size, and refuses other integers out of range", (t) => {
  const shape = { CpuPercent: 'int64', IOMaximumIOps: 'uint64', ConsoleSize: 'uint64[]', Memory: 'int64' } as const
  const checked = (body: object) => object<object>(body, shape, 'HostConfig')
  t.deepEqual(checked({ CpuPercent: 0.4, IOMaximumIOps: -1, ConsoleSize: [-1, 80] }), {
    CpuPercent: 0,
    IOMaximumIOps: 0,
    ConsoleSize: [0, 80],
  })
  t.throws(() => checked({ Memory: 0.5 }), { code: 'badBody' })
})
