import test from 'ava'
import type { Container } from '../../../src/engine/container/container.js'
import { ContainerIndex } from '../../../src/engine/container/container-index.js'

test("a constant host name finds the source's task, and not that of a sealed copy", (t) => {
  const Hostname = '0123456789ab'
  const index = new ContainerIndex()
  for (const [id, labels] of Object.entries({ source: {}, copy: { 'shoal.copy-of': 'shop' } })) {
    const config = { Hostname, Labels: { 'com.docker.swarm.task.id': id, ...labels } }
    index.add({ id, live: {}, record: { config } } as unknown as Container)
  }
  t.is(index.find(Hostname).id, 'source')
})
