// Which deploys `protect --rehearse` rehearses, and what their cutover does with published ports and tunnels.
import test from 'ava'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { composeFile, type Project } from './project.js'

const REHEARSED = /Rehearse the new revision/

function createShop(sim: Simulation): [Checkout, (services: Project['services']) => void] {
  publishImages(sim)
  const shop = new Checkout(sim, 'shop')
  const write = (services: Project['services']): void =>
    shop.write({
      'compose.yaml': composeFile({ name: 'shop', services: { db: { mounts: ['db:/db'] }, ...services } }),
      '.env': 'VERSION=1',
    })
  write({ web: { port: 8080 } })
  return [shop, write]
}

test.serial('the setting rehearses each deploy of a new image, unless the command or the stack rules that out', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const [shop, write] = createShop(sim)
    const plan = (flags = ''): Promise<string> => shop.succeed(`deploy --dry-run${flags}`)
    const refusal = async (line: string): Promise<string> => {
      const { status, stderr } = await shop.run(line)
      t.is(status, 1)
      return stderr
    }
    t.regex(await shop.succeed('protect --rehearse'), /Rollback: restore points.*Deploys: /s)
    t.regex(await refusal('protect --restore-points none'), /rehearsals need restore points/)
    t.regex(await shop.succeed('deploy'), /without a rehearsal, since this is the first deploy/)

    write({ web: { port: 8080, env: true } })
    t.notRegex(await plan(), /Rehearse the|without a rehearsal/)
    write({ web: { port: 8080, tag: '2' } })
    t.regex(await plan(), /Rehearse the new revision.*restores the services and the data.*Published ports accept no/s)
    t.notRegex(await plan(' --no-rehearse'), /Rehearse the|without a rehearsal/)
    t.regex(await plan(' web'), REHEARSED)
    t.regex(await plan(' -p staging --copy-of shop'), /without a rehearsal, since the stack is a copy/)
    t.regex(await refusal('deploy --no-rollback'), /leave out --no-rollback, or add --no-rehearse/)
    write({ web: { port: 8080 }, admin: { tag: '2' } })
    t.regex(await plan(' --no-start'), /without a rehearsal, since the command has --no-start/)
    write({ web: { tag: '2', mounts: ['/srv/web:/data'] } })
    t.regex(await refusal('deploy'), /not rehearsed: .*\/srv\/web.*With --no-rehearse/s)

    write({ web: { port: 8080, tag: '2' } })
    await shop.succeed('protect --no-rehearse')
    t.notRegex(await plan(), REHEARSED)
    t.regex(await plan(' --rehearse'), /only the services, since shop_web publishes port 8080.*protect --rehearse/)
  }),
)

test.serial(
  'a cutover closes ports and defers a tunnel, and its result names a tunnel that the plan could not know',
  (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      const [shop, write] = createShop(sim)
      sim.programs.push(({ service, files }) => {
        if (/^shop_(tunnel|poller)$/.test(service)) return { connectsToOutside: true }
        return service === 'shop_web' && files.read('/VERSION') === '2' ? { runMs: 3000, exitCode: 1 } : undefined
      })
      write({ web: { port: 8080 }, tunnel: {} })
      await shop.succeed('protect --rehearse')
      await shop.succeed('deploy')
      t.false(sim.containers('shop_web')[0]!.arePortsClosed)

      const started = new Set<string>()
      sim.containerStarted.on(({ service, arePortsClosed }) => {
        started.add(`${service.replace(/-rehearsal-\w{4}/, '-copy')}${arePortsClosed ? ' closed' : ''}`)
      })
      write({ web: { port: 8080, tag: '2' }, tunnel: {}, poller: {} })
      const { stdout, stderr } = await shop.run('deploy')
      t.regex(stdout, /shop_tunnel connects to the outside/)
      t.regex(stderr, /The data is as before the deploy. If clients have reached shop_poller through/)
      const isOpen = (name: string): boolean => sim.containers(name).some(({ arePortsClosed }) => !arePortsClosed)
      await sim.until('clients reach the stack', () => isOpen('shop_web') && isOpen('shop_tunnel'), 60_000)
      t.deepEqual([...started].filter((name) => /web|tunnel/.test(name)).sort(), [
        'shop-copy_web',
        'shop_tunnel',
        'shop_web closed',
      ])

      write({ web: { port: 8080, env: true }, tunnel: {} })
      await shop.succeed('deploy --rehearse')
      t.true(isOpen('shop_tunnel') && isOpen('shop_web'), 'the command ends when clients reach the stack')
    }),
)
