// Commands and requests of scripts that were written for 0.3.0.
import test from 'ava'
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
