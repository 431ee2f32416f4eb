import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Example, fetchPackagesOf } from '../examples/example.js'
import { type Result, running, until } from '../support.js'

const STACK = resolve('examples/shop/stack.yaml')
const REPLICAS = { db: 1, cache: 1, app: 3, web: 2, proxy: 1, etcd: 3, prometheus: 1 }

export const fetchPackages = (): string => fetchPackagesOf('shop')

/** examples/shop on a lab, operated from m1 as examples/shop/README.md describes. The database is on m3. */
export class Shop extends Example {
  async prepare(packages: string): Promise<void> {
    await this.prepareBaseImages(packages)
    await this.ok(['node', 'update', '--label-add', 'shop.admin=true', 'm1'])
    await this.ok(['node', 'update', '--label-add', 'shop.db=true', 'm3'])
    await this.ok(['gateway', 'enable'])
    await this.ok(['secret', 'create', 'shop_db_password', '-'], { input: 'only-for-the-lab' })
  }

  /** Makes the two images that users pull, and serves the packages that the Dockerfile installs. */
  async prepareBaseImages(packages: string): Promise<void> {
    await this.prepareDebian(packages)
    const dockerfile = `FROM ${this.lab.plan.registry}/debian\nCOPY traefik /\nENTRYPOINT ["/traefik"]`
    await this.publish('traefik', dockerfile, join(packages, 'traefik'))
  }

  /** The shop's own images are never pushed: nodes fetch them from each other. */
  deploy(variables: Record<string, string>): Promise<Result> {
    const { registry } = this.lab.plan
    const env = {
      REGISTRY: registry,
      BASE_IMAGE: `${registry}/debian`,
      TRAEFIK_IMAGE: `${registry}/traefik`,
      DISCOVERY_DIR: `${this.admin.execRoot}/discovery`,
      ...variables,
    }
    return this.shoal(['stack', 'deploy', '--compose-file', STACK, 'shop'], { env })
  }

  async sql(query: string): Promise<string[]> {
    return (await this.ok(['exec', 'shop_db.1', 'psql', '-Atc', query])).split('\n')
  }

  async taskIds(service: keyof typeof REPLICAS): Promise<string[]> {
    return (await running(this.admin, `shop_${service}`, REPLICAS[service], 180)).map((task) => task.ID).sort()
  }

  async allTaskIds(): Promise<string[]> {
    return (await Promise.all(Object.keys(REPLICAS).map((s) => this.taskIds(s as keyof typeof REPLICAS)))).flat()
  }

  /** Waits until all tasks run, etcd has three healthy members, and Prometheus scrapes exactly the running tasks. */
  async untilHealthy(): Promise<void> {
    await this.allTaskIds()
    const root = join(this.lab.plan.dir, 'internal-ca.pem')
    writeFileSync(root, await this.ok(['domain', 'ca']))
    const https = ['--cacert', root, '--resolve', `shop.localhost:443:${this.admin.address}`, 'https://shop.localhost/']
    await until('the gateway serves the shop', 120, () =>
      this.lab.inNetns(this.lab.plan.switchNetns, ['curl', '-fsS', ...https]),
    )
    await until('etcd is healthy', 120, async () => {
      const r = await this.shoal(['exec', 'shop_etcd.1', 'etcdctl', 'endpoint', 'health', '--cluster'])
      const text = r.stdout + r.stderr
      if (text.match(/is healthy/g)?.length !== REPLICAS.etcd) throw new Error(text)
      return true
    })
    await until('Prometheus scrapes every task', 120, async () => {
      const api = await this.#targets()
      const expected = [...Array(REPLICAS.etcd).fill('etcd up'), ...Array(REPLICAS.app).fill('tasks up')]
      if (api.join() !== expected.join()) throw new Error(api.join())
      return true
    })
  }

  async #targets(): Promise<string[]> {
    const text = await this.ok([
      'exec',
      'shop_app.1',
      'curl',
      '-fsS',
      'http://prometheus:9090/api/v1/targets?state=active',
    ])
    const { activeTargets } = JSON.parse(text).data as { activeTargets: { scrapePool: string; health: string }[] }
    return activeTargets.map((target) => `${target.scrapePool} ${target.health}`).sort()
  }
}
