// Where Shoal is meant to differ from dockerd. A test compares this list with docs/reference/docker-differences.md. A bug does not
// belong here.
import type { DeliberateDifference, Difference } from './compare.js'

const COPY = /^(docker cp|copy_out) /m
const CREATE = /^docker (create|run) /

/** Resolves the links to directories that the image and the bind mounts have. */
const realPath = (path: string): string =>
  path
    .replace(/\/\.?$/, '')
    .replace('/app/current', '/app/releases/7')
    .replace('/app/storage', '/data')
    .replace('/app/up', '/site')

const contains = (dir: string, path: string): boolean => `${path}/`.startsWith(`${dir}/`)

const pathsIn = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!)

function copiesTmpfs({ line, history }: Difference): boolean {
  if (!COPY.test(line) || !/^docker (run|start|restart)/m.test(history)) return false
  const path = realPath(/:(\S+)/.exec(line)![1]!) || / in(\/\w+)/.exec(line)?.[1] || ''
  return pathsIn(history, /(?:--tmpfs |type=tmpfs,dst=)(\S+)/g)
    .map(realPath)
    .some((tmpfs) => contains(tmpfs, path) || contains(path, tmpfs))
}

/** Whether a line names a mount point, or a directory above one. */
function namesMountPoint(text: string, { line, history }: Difference): boolean {
  if (line === 'remaining') return /^host.*\/(absent|uploads|db|work) [d-]rwxr-xr-x 0:0$|^d41d8cd9.*\/db$/.test(text)
  // Otherwise a mount hides it, except in a committed image, or after a link to it was removed.
  if (!(/^(changes|exported)/.test(line) || /docker commit| rm -r | mv /.test(history))) return false
  // An entry of the diff, a directory or file as they are created, or the MD5 of an empty file.
  const match = /^[ACD] \/(\S+)$|^(?:out\/)?(\S+) [d-]rwxr-[xs]r-x 0:\d+$|^d41d8cd9\w+ +(?:out\/)?(\S+)$/.exec(text)
  const path = match?.slice(1).find(Boolean)
  return (
    path !== undefined &&
    pathsIn(history, /(?:-v (?:[^\s:]+:)?|dst=|--tmpfs |-w )(\/[^\s:,]+)/g).some(
      (at) => contains(`/${path}`, at) || contains(`/${path}`, realPath(at)),
    )
  )
}

export const DELIBERATE: readonly DeliberateDifference[] = [
  {
    docker: '`cp` sees the files that a tmpfs of a running container hides',
    shoal: 'it sees the tmpfs, as the container does',
    explains: copiesTmpfs,
  },
  {
    docker: '`cp` sees a mount at its configured path, even after the container has removed a link on that path',
    shoal: 'it sees the mount where the running container does',
    explains: (d) =>
      COPY.test(d.line) &&
      /:\/(app|new)/.test(d.line) &&
      /(-v |[:=])\/app\/current.* (rm -r|mv) \/app(\/current)?[ ;]/s.test(d.history),
  },
  {
    docker: '`cp` fails if it cannot set up one of the mounts',
    shoal: 'it fails only if it needs that mount, so you can copy from a container that cannot start',
    explains: (d) =>
      COPY.test(d.line) &&
      (/cannot access path|(mkdirat|openat) \w/.test(d.docker.message) ||
        // The client reports any failure to look up the destination like this.
        (d.docker.message.includes('no such directory') && /:(\/\w+):ro .*[ :=]\1\/|volume-subpath/.test(d.history))),
  },
  {
    docker: '`cp` replaces a link that leads to itself, and cannot copy one',
    shoal: 'it copies such a link, and refuses it as a destination',
    explains: (d) =>
      COPY.test(d.line) &&
      d.docker.status !== d.shoal.status &&
      /ln -s \/data\/link \/(data|app\/storage)\/link/.test(d.history) &&
      d.line.includes(':/data/link'),
  },
  {
    docker: '`cp` leaves mount points in the container, which `diff`, `export` and `commit` show',
    shoal: 'only a copy into a stopped container does',
    explainsLine: (text, engine, d) =>
      COPY.test(d.history) && (engine === 'docker' || text.startsWith('D ')) && namesMountPoint(text, d),
  },
  {
    docker: 'a start that fails on a network or port creates no mount points',
    shoal: 'it may, since mounts and networks are set up at the same time',
    explainsLine: (text, engine, d) =>
      engine === 'shoal' && /^docker (run|start|restart)/m.test(d.failures) && namesMountPoint(text, d),
  },
  {
    docker: 'such a start keeps the previous exit code, unless that is 0',
    shoal: 'the exit code is 128',
    explainsLine: (text, engine, d) =>
      /^docker (re)?start/m.test(d.failures) &&
      text.includes(' exited ') &&
      d[engine === 'docker' ? 'shoal' : 'docker'].lines.includes(
        engine === 'docker' ? text.replace(' 137 ', ' 128 ') : text.replace(' 128 ', ' 137 '),
      ),
  },
  {
    docker: '`diff` leaves out a file that has only got another hard link',
    shoal: "it lists every file of the container's layer",
    explainsLine: (text, engine, d) =>
      engine === 'shoal' &&
      text.startsWith('C ') &&
      pathsIn(d.history, / ln (\/\S+)/g).some((file) => contains(text.slice(2), realPath(file))),
  },
  {
    docker: '`--volumes-from` fails if the other container has a `--mount type=tmpfs`',
    shoal: 'the tmpfs is left out',
    explains: (d) => d.line.includes('--volumes-from') && d.docker.message.includes('get: no such volume'),
  },
  {
    docker: '`inspect` lists a mount of `--volumes-from` that a `--tmpfs` replaces',
    shoal: 'the container does not have that mount',
    explainsLine: (text, engine, d) =>
      engine === 'docker' &&
      d.line === 'remaining' &&
      pathsIn(d.history, /--tmpfs (\S*\w)(?=.* --volumes-from)/g).some((at) => text.includes(` ${at} `)),
  },
  {
    docker: '`--tmpfs /PATH/`, with a final slash, is mounted together with that of `--volumes-from`',
    shoal: 'the slash makes no difference',
    explains: (d) => /--tmpfs \S+\/ .*--volumes-from/.test(d.line) && d.history.includes('/home/app/'),
  },
  {
    docker: "`create` fails if a volume's mount point is below a file",
    shoal: 'the start fails',
    explains: (d) => CREATE.test(d.line) && /lstat \S+\/merged\/\S+: not a directory/.test(d.docker.message),
  },
  {
    docker: 'a `create` that fails on a `--link` leaves its new volumes',
    shoal: 'it creates none',
    explainsLine: (text, engine, d) =>
      engine === 'docker' &&
      d.line === 'remaining' &&
      /^v\d$/.test(text) &&
      new RegExp(`\\b${text}\\b.* --link`).test(d.failures),
  },
  {
    docker: '`network connect` accepts a stopped container with `--network container:NAME`',
    shoal: 'it refuses, as both do while it runs',
    explains: (d) => d.docker.status === 0 && d.shoal.message.includes('sharing network namespace'),
  },
  {
    docker: 'from API 1.48, `--sysctl` refuses the settings of one interface, such as `net.ipv4.conf.eth0.*`',
    shoal: 'it applies them',
    explains: (d) => d.docker.message.includes('interface specific sysctl setting'),
  },
  {
    docker: '`run` exits with 127, as for a missing command, if a sysctl does not exist',
    shoal: 'it exits with 125',
    explains: (d) => d.docker.status === 127 && d.shoal.status === 125 && d.shoal.message.includes('no such setting'),
  },
  {
    docker: '`exec` exits with 127, as for a missing command, if the working directory does not exist',
    shoal: 'it exits with 128',
    explains: (d) =>
      d.docker.status === 127 &&
      d.shoal.status === 128 &&
      d.shoal.message.includes('cannot enter the working directory'),
  },
]
