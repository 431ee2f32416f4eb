import test from 'ava'
import { UpdateFailureAction } from '#proto'
import { testSeed } from '../../../support/seed.js'
import { type StackFile, TestStack } from './stack.js'

const EPISODES = Number(process.env.SHOAL_EPISODES ?? 10)
const DEPLOYS = 8

test('overlapping deployments under elections end on the newest good release that was not superseded', async (t) => {
  t.timeout(600_000)
  const first = testSeed()
  for (let seed = first; seed < first + EPISODES; seed++) {
    const s = await TestStack.create(seed)
    const pick = <T>(...values: T[]): T => values[Math.floor(s.rng.random() * values.length)]!
    const update = { failureAction: pick(UpdateFailureAction.FAILURE_PAUSE, UpdateFailureAction.FAILURE_ROLLBACK) }
    const release = (n: number, broken: string): StackFile => {
      const service = (name: string, version = n) => ({
        image: name === broken ? pick('bad', `bad${n}`) : `v${version}`,
        update,
      })
      return {
        db: service('db', pick(0, n)),
        api: { ...service('api'), replicas: 2, needs: { db: pick('started', 'healthy') } },
        [pick('web', 'front')]: { ...service('web'), needs: { api: 'healthy' } },
      }
    }
    const deploys: { id: string; file: StackFile; isGood: boolean }[] = []
    for (let n = 0; n < DEPLOYS; n++) {
      const broken = n === 0 ? '' : pick('', '', 'db', 'api', 'web')
      const file = release(n, broken)
      deploys.push({ id: await s.begin(file, { rollbackOnFailure: true }), file, isGood: !broken })
      for (let faults = pick(0, 1, 3); faults > 0; faults--) {
        s.log.refuse = pick(false, false, true)
        await s.clock.advance(Math.floor(s.rng.random() * (s.log.refuse ? 400 : 4000)))
        s.log.refuse = false
        await s.changeLeader()
      }
      if (n > 0 && n < DEPLOYS - 1 && pick(true, true, false)) continue

      const where = `seed ${seed}, deploy ${n}`
      t.is(await s.finish(), broken ? 'rolled_back' : 'succeeded', `${where}: ${JSON.stringify(s.status().deployment)}`)
      for (const { id, isGood } of deploys)
        t.true(['superseded', isGood ? 'succeeded' : 'rolled_back'].includes(s.state(id)), where)
      const expected = Object.entries(deploys.findLast(({ id }) => s.state(id) === 'succeeded')!.file)
      t.deepEqual(s.images(), Object.fromEntries(expected.map(([name, { image }]) => [name, image])), where)
      for (const [name, { image, replicas = 1 }] of expected)
        t.deepEqual(
          s.running(s.named(name)!.id).map((task) => task.spec!.container!.image),
          Array(replicas).fill(image),
          where,
        )
      t.true(s.revisions().length <= deploys.length, where)
    }
    await s.stop()
  }
})
