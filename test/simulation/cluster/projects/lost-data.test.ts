// What an operator can get back after a failover, and is told about a deletion.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { findVolume } from '../../../../src/manager/volume-model/lookup.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { composeFile } from './project.js'

const GROUP = 'shop_data.group'
const rowOf = (sim: Simulation, stack: string) => sim.containers(`${stack}_db`)[0]?.files.read('/db/row')

async function deployed(sim: Simulation, flags: string): Promise<Checkout> {
  publishImages(sim)
  const more = { deploy: { placement: { constraints: ['node.role==worker'] } } }
  const services = { db: { mounts: ['db:/db', 'files:/files'], more } }
  const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
  await project.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
  await project.succeed(`protect --no-rehearse ${flags}`)
  await project.succeed('deploy')
  return project
}

test.serial("the failover's remedy opens the lost writes in a copy, and leaves production as it is", (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const project = await deployed(sim, '--size 256M --standby')
    const group = () => findVolume(sim.view(), GROUP)!
    await sim.until('the standby is armed', () => group().isArmed, 120_000)
    const { host, files } = sim.containers('shop_db')[0]!
    files.write('/db/row', 'lost')
    const back = host.powerOff(150_000)
    await sim.until('it runs on the standby', () => group().lastFailover && sim.containers('shop_db')[0], 140_000)
    const production = sim.containers('shop_db')[0]!
    t.not(rowOf(sim, 'shop'), 'lost')
    production.files.write('/db/row', 'later')
    await back
    await sim.clock.sleep(30_000)

    const { remedySteps } = sim.problems().find(({ kind }) => kind === 'volume_failed_over')!
    const [copy, history, restore] = remedySteps!.flatMap(({ command }) => command?.join(' ') ?? [])
    await project.succeed(copy!)
    const [, id] = /^(\S+) +retired copy/m.exec(await project.succeed(history!))!
    await project.succeed(`${restore!.replace('ID', id!)} --force`)
    t.deepEqual([rowOf(sim, 'shop-failover'), rowOf(sim, 'shop')], ['lost', 'later'])
    t.is(sim.containers('shop_db')[0], production)

    await project.succeed(`volume restore --from ${id} --as old_db shop_db`)
    await project.succeed('volume cp old_db:row row')
    t.is(readFileSync(`${project.directory}/row`, 'utf8'), 'lost')
    const { status, stderr } = await project.run(`volume restore --force --from ${id} --into ${GROUP} ${GROUP}`)
    t.deepEqual(
      [status, /has the present data of shop_data.group/.test(stderr), rowOf(sim, 'shop')],
      [1, true, 'later'],
    )
  }),
)

test.serial('the receivers hear of each deleted volume of production, and of none of a copy', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const project = await deployed(sim, '--size 256M')
    const deletions = async (): Promise<string[]> => {
      await sim.clock.sleep(60_000)
      return sim.receiver.notifications.flatMap(({ kind, status, cause }) =>
        kind === 'volume_deleted' && status === 'firing' ? cause : [],
      )
    }
    await project.succeed('deploy -p staging --copy-of shop')
    await project.succeed('stack rm --volumes staging')
    t.deepEqual(await deletions(), [])

    await project.succeed('stack rm shop')
    const { status, stderr } = await project.run('volume rm shop_db')
    t.is(status, 1)
    t.regex(stderr, /volume shop_db is on w1: to remove it there, add --cluster/)
    t.regex(await project.succeed('volume rm --force shop_db'), /WARNING: volume shop_db is on w1/)
    await project.succeed('stack rm --volumes shop')
    t.deepEqual(await deletions(), Array(2).fill('was deleted from w1, and has no backup'))
  }),
)
