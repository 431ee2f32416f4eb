// What the commands of a project say about a lossless failover (docs/reference/failover.md, "Lossless failover").
import test from 'ava'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import { publishImages } from './containers.js'
import { composeFile } from './project.js'

test.serial('a domain and a standby make the failover lossless, and --no-lossless restarts no task', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    publishImages(sim)
    const db = { mounts: ['db:/data'], more: { command: ['postgres', '-c', 'synchronous_commit=off'] } }
    const web = { more: { ports: ['3000:3000', '222:22'] } }
    const shop = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services: { db, web } }) })
    const refused = await shop.run('protect --no-lossless')
    t.deepEqual([refused.status, /use it with --standby/.test(refused.stderr)], [1, true])

    await shop.succeed('gateway enable')
    const outside = /the last commits of \w*db, which has synchronous_commit=off/
    const summary = await shop.succeed('protect --domain web=shop.internal:3000 --size 1G --standby')
    for (const text of [/Lossless: .*--no-lossless/, outside, /published port 222 of web/]) t.regex(summary, text)
    await shop.succeed('deploy')
    t.regex(await shop.succeed('volume ls --cluster'), /(?<!not) lossless/)
    const { stdout } = await shop.run('check')
    for (const text of [outside, /published port 222 of \w*web/]) t.regex(stdout, text)

    const taskIds = () => sim.containers().map(({ id }) => id)
    const before = taskIds()
    t.notRegex(await shop.succeed('protect --no-lossless'), /Lossless:|synchronous_commit/)
    await shop.succeed('deploy')
    t.notRegex(await shop.succeed('volume ls --cluster'), /lossless/)
    t.deepEqual(taskIds(), before)
  }),
)
