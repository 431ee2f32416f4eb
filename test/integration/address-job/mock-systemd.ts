// Lets `swarm reboot` reboot the hosts of a lab, which have no systemd.
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Lab } from '../support.js'

export class MockSystemd {
  readonly #dir = mkdtempSync(join(tmpdir(), 'shoal-systemd-'))
  /** The daemon for the lab. Its `systemctl` only records the request. */
  readonly engine = join(this.#dir, 'shoald')

  constructor(shoald: string) {
    const dir = this.#dir
    const files = {
      shoald: `#!/bin/sh\nPATH=${dir}:$PATH NODE_OPTIONS=--require=${dir}/preload.cjs exec ${shoald} "$@"`,
      systemctl: `#!/bin/sh\ncase "$*" in *MainPID*) echo $PPID ;; reboot) touch ${dir}/reboot-$PPID ;; *) exit 1 ;; esac`,
      // The hosts share /run with the machine, so the directory must not be created.
      'preload.cjs': `const fs = require('node:fs')
        const { existsSync } = fs
        fs.existsSync = (path) => path === '/run/systemd/system' || existsSync(path)`,
    }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), `${text}\n`, { mode: 0o755 })
  }

  /** Switches the hosts that have asked for a reboot off and on. Returns how many there were. */
  async rebootHosts(lab: Lab): Promise<number> {
    const hosts = lab.plan.hosts.filter((host) => existsSync(join(this.#dir, `reboot-${lab.daemonPid(host)}`)))
    for (const host of hosts) {
      await lab.kill(host)
      await lab.start(host)
    }
    return hosts.length
  }

  remove(): void {
    rmSync(this.#dir, { recursive: true })
  }
}
