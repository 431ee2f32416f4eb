// dockerode, the client below Testcontainers for Node, unchanged against one host.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test from 'ava'
import Docker from 'dockerode'
import { lab, ok, webImage } from './support.js'

test('dockerode builds an image with BuildKit', async (t) => {
  t.timeout(240_000)
  const l = await lab('idode', '10.93.90', 1, 0)
  try {
    const host = l.plan.hosts[0]!
    const context = join(l.plan.dir, 'context')
    mkdirSync(context)
    writeFileSync(join(context, 'Dockerfile'), `FROM ${await webImage(l, host)}\nRUN echo built >/built\n`)
    const docker = new Docker({ socketPath: host.socket })
    const progress = await docker.buildImage({ context, src: ['Dockerfile'] }, { version: '2', t: 'built' })
    t.regex(await text(progress), /moby\.image\.id/)
    t.is((await ok(host, 'run', '--rm', '--pull', 'never', 'built', 'cat', '/built')).trim(), 'built')
  } finally {
    await l.down()
  }
})
