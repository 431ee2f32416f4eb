// Arguments of the soaks that run on dockerd.
import { spawnSync } from 'node:child_process'

export function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}

export function wholeNumber(name: string, text: string): number {
  return /^[1-9]\d{0,8}$/.test(text)
    ? Number(text)
    : refuse(`invalid ${name} "${text}": give a number from 1 to 999999999`)
}

/** The one that DOCKERD names, or else the newest of Debian, which is downloaded once. */
export function findDockerd(): string {
  if (process.env.DOCKERD) return process.env.DOCKERD
  const { status, stdout } = spawnSync('test/vm/images/dockerd.sh', ['forky'], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  if (status !== 0) refuse("failed to get Debian's dockerd: set DOCKERD to the path of one")
  const dir = stdout.trim()
  // It looks for its containerd and docker-proxy there.
  process.env.PATH = `${dir}/sbin:${dir}/bin:${process.env.PATH}`
  return `${dir}/sbin/dockerd`
}
