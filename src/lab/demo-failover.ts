import { statfsSync } from 'node:fs'
import type { ClusterVolumeJson } from '../common/api/cluster-volume.js'
import { systemClock as clock } from '../common/clock.js'
import { GROUP_LABEL } from '../common/rules/volume-group.js'
import { SIZE_LABEL } from '../common/rules/volume-size.js'
import { STANDBY_LABEL, standbyText } from '../common/rules/volume-standby.js'
import { hostObstacle } from '../runtime/volume/volume-image.js'
import { call } from './api-client.js'
import type { Lab } from './lab.js'
import { httpUrl, type LabHost } from './plan.js'
import type { ProbeClient } from './probe-client.js'
import { until } from './wait.js'
import { BUSYBOX, isStatic } from './web-image.js'

const PORT = 8081
const VOLUME = '/shoal/volumes/app.group'
/** For both copies, and what a host keeps free. */
const FREE_BYTES_MIN = 2 ** 30
const MISSING = 'is missing'
const WAIT = { timeoutS: 180 }
/** Each task saves an upload and its row, and serves the rows with their files. */
const SCRIPT = `echo "$NODE.jpg" >>/db/rows && touch "/uploads/$NODE.jpg" && mkdir -p /page &&
  for name in $(cat /db/rows); do [ -e "/uploads/$name" ] && echo "$name" || echo "$name ${MISSING}"; done >/page/index.html &&
  exec httpd -f -p 80 -h /page`

/** The demonstration's service with a group of two volumes, which has a standby and fails over. */
export class FailoverDemo {
  #contents = ''

  constructor(
    private readonly lab: Lab,
    private readonly client: ProbeClient,
    private readonly print: (line: string) => void,
  ) {}

  /** Resolves with the group's home once the standby has its data, or with null if this machine cannot show it. */
  async create(manager: LabHost, image: string): Promise<LabHost | null> {
    const obstacle = this.#obstacle()
    if (obstacle) {
      this.print(`    skipped: ${obstacle}`)
      return null
    }
    const Labels = { [GROUP_LABEL]: 'app', [SIZE_LABEL]: '256M', [STANDBY_LABEL]: '2s' }
    await call(manager.socket, 'POST', '/services/create', {
      body: {
        Name: 'files',
        TaskTemplate: {
          ContainerSpec: {
            Image: image,
            Args: ['sh', '-c', SCRIPT],
            Env: ['NODE={{.Node.Hostname}}'],
            Mounts: ['db', 'uploads'].map((name) => ({
              Type: 'volume',
              Source: name,
              Target: `/${name}`,
              VolumeOptions: { Labels },
            })),
            StopGracePeriod: 1e9,
          },
          RestartPolicy: { Condition: 'any', Delay: 1e9 },
        },
        EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: PORT }] },
      },
    })
    await this.#showRows(manager)
    const writtenMs = clock.monotonic()
    const copied = async (): Promise<ClusterVolumeJson | false> => {
      const elapsedMs = clock.monotonic() - writtenMs
      const volume = await call<ClusterVolumeJson>(manager.socket, 'GET', VOLUME)
      const { State, AgeSeconds } = volume.Standby ?? {}
      return State === 'ready' && (AgeSeconds ?? Infinity) * 1000 < elapsedMs && volume
    }
    const { Home, Standby } = await until('the standby has the data', clock, copied, WAIT)
    this.print(`    home: ${Home!.Hostname}; standby: ${standbyText(Standby!)}`)
    return this.lab.host(Home!.Hostname)
  }

  /** The home must be down. An automatic failover would make the demonstration wait for a minute. */
  async failOver(manager: LabHost, oldHome: LabHost): Promise<void> {
    // An election can fail the request, before or after it has had its effect.
    const promoted = async (): Promise<boolean> => {
      if ((await call<ClusterVolumeJson>(manager.socket, 'GET', VOLUME)).Home!.Hostname !== oldHome.name) return true
      await call(manager.socket, 'POST', `${VOLUME}/failover`)
      return false
    }
    await until('the standby is the home', clock, promoted, WAIT)
    await this.#showRows(manager)
  }

  /** The page must have kept its rows and have a new one, and each row must have its file. */
  async #showRows(host: LabHost): Promise<void> {
    const read = async (): Promise<string> => {
      const text = await this.client.get(httpUrl(host, PORT))
      if (text === this.#contents || !text.startsWith(this.#contents)) throw new Error(`it has "${text.trim()}"`)
      return text
    }
    this.#contents = await until('the rows are served', clock, read, WAIT)
    const rows = this.#contents.trim().replaceAll('\n', ', ')
    if (rows.includes(MISSING)) throw new Error(`the volumes disagree: ${rows}`)
    this.print(`    rows in "db", each with its file in "uploads": ${rows}`)
  }

  #obstacle(): string {
    if (!isStatic(BUSYBOX)) return 'busybox-static is not installed'
    const { bavail, bsize } = statfsSync(this.lab.plan.dir)
    return hostObstacle() || (bavail * bsize < FREE_BYTES_MIN ? 'less than 1 GiB of disk space is free' : '')
  }
}
