// A project's data under a quota of volumes (docs/reference/quotas.md).
import { GROUP, NO_SERVICES, PROTECT, type ScriptedProject, scenario } from './scripted-project.js'

const DB = { mounts: ['db:/data/named'] }
const DEPLOYER = { user: 'ci' }
/** How long a node may take to report the disk space of a retired copy, which counts with its whole size until then. */
const MEASUREMENT_MS = 25_000

async function createDeployer(shop: ScriptedProject): Promise<void> {
  await shop.run('access enable --ssh-only')
  await shop.run('user create ci --role deployer --stack shop')
}

/** The IDs of the retired copies of all volumes. */
async function retiredCopies({ checkout }: ScriptedProject): Promise<string[]> {
  const names = (await checkout.succeed('volume ls --cluster -q')).trim().split('\n')
  const volumes: { Copies: { ID: string; State: string }[] }[] = JSON.parse(
    await checkout.succeed(`volume inspect --cluster ${[...new Set([GROUP, ...names])].join(' ')}`),
  )
  const retired = volumes.flatMap(({ Copies }) => Copies).filter(({ State }) => State === 'retired')
  return [...new Set(retired.map(({ ID }) => ID))].sort()
}

scenario(
  'a deployer whose stack is above its quota and has a retired copy cannot make a further one by a conversion',
  { services: { db: DB } },
  async (t, shop) => {
    await createDeployer(shop)
    await shop.deploy()
    await shop.run(PROTECT)
    await shop.deploy()
    await shop.run('stack quota set shop --volume-size 256M')
    await shop.run('protect --size 400M --no-rehearse')
    await shop.sim.clock.sleep(MEASUREMENT_MS)
    const retired = await retiredCopies(shop)
    await shop.refuse('deploy', /above its quota of volumes .* a conversion would add/, DEPLOYER)
    t.deepEqual([retired.length, await retiredCopies(shop)], [1, retired])
  },
)

scenario(
  'a deployer whose stack is above its quota and has a retired copy cannot make a further one by `--replace`',
  { services: { db: { mounts: ['./data/db:/data/db'] } }, files: { './data/db/seed': 'seed' } },
  async (t, shop) => {
    await createDeployer(shop)
    await shop.run(PROTECT)
    await shop.deploy()
    await shop.run('stack quota set shop --volume-size 256M')
    await shop.run('deploy --replace ./data/db', {}, DEPLOYER)
    await shop.sim.clock.sleep(MEASUREMENT_MS)
    const retired = await retiredCopies(shop)
    await shop.refuse('deploy --replace ./data/db', /above its quota of volumes .* a replacement would add/, DEPLOYER)
    t.deepEqual([retired.length, await retiredCopies(shop)], [1, retired])
  },
)

scenario(
  'a volume without a size on another node than the home does not make a quota refuse the deploy',
  {
    hosts: 'm1 m2',
    services: { web: { ...DB, more: { deploy: { placement: { constraints: ['node.hostname==m1'] } } } } },
  },
  async (_, shop) => {
    await shop.run(PROTECT)
    await shop.deploy()
    await shop.run('stack quota set shop --volume-size 768M')
    await shop.run('stack rm shop', { revision: NO_SERVICES })
    await shop.run('compose create', {}, { host: 'm2' })
    await shop.run('compose down', {}, { host: 'm2' })
    await shop.deploy({ output: /Service shop_web {2}Converged/ })
  },
)

scenario(
  "a quota refuses a project's data without a size, and its remedy works, also after `stack rm`",
  { services: { db: DB } },
  async (_, shop) => {
    await shop.deploy()
    shop.write('db', '/data/named')
    await shop.run('stack rm shop', { revision: NO_SERVICES })
    await shop.run('stack quota set shop --volume-size 4G')
    await shop.refuse('deploy', /has no size: .*protect --size SIZE/)
    await shop.run(PROTECT)
    await shop.deploy({ output: /Converted and verified.*Service shop_db {2}Converged/s })
  },
)
