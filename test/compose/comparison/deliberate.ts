// Where the loader differs from Docker Compose 5.5.1 on purpose. docs/reference/compose.md lists those that change a container.
import type { Case } from '../cases.js'

/** Two values at the same path of the normal forms, such as /services/app/ports/0. */
export interface Difference {
  readonly path: string
  readonly docker: unknown
  readonly shoal: unknown
}

const mentions = ({ files }: Case, text: string): boolean => [...files.values()].some((file) => file.includes(text))

/** The test for each reason. */
export const DELIBERATE: Readonly<Record<string, (difference: Difference, project: Case) => boolean>> = {
  'the same value, printed as by Compose 2.26': ({ path, docker, shoal }) =>
    (path.endsWith('/mode') && Number.parseInt(String(docker), 8) === shoal) ||
    (path.includes('/ssh/') && String(docker).replace(': ', '=') === shoal) ||
    (path.endsWith('/create_host_path') && docker === undefined && shoal === true) ||
    (path.endsWith('/target') && `${docker}/` === shoal) ||
    path.endsWith('/label_file'),
  'a variable of an env_file that is defined twice keeps its precedence': ({ path, docker, shoal }) =>
    /\/environment\/[ce]$/.test(path) && docker !== undefined && String(shoal).includes('from-'),
  'a mount with both ro and rw is read-only': ({ path, shoal }, project) =>
    path.endsWith('/read_only') && shoal === true && mentions(project, ':ro,rw'),
  'a port on 0.0.0.0 and one without an address are the same': ({ path }, project) =>
    path.endsWith('/ports') && mentions(project, '0.0.0.0:'),
  'Compose keeps a port twice if only one entry has a name': ({ path, docker, shoal }) =>
    path.endsWith('/ports') &&
    [docker].flat().length === [shoal].flat().length + 1 &&
    JSON.stringify(docker).includes('"name"'),
  'Compose reads "!override null" as text': ({ docker }, project) =>
    String(docker) === 'null' && mentions(project, '!override null'),
  'Compose ends a default before a line break': ({ path, docker }) =>
    /\/(V|l)\d$/.test(path) && /\n.*\}/s.test(String(docker)),
  'Compose skips the label_file of a service in an inactive profile': ({ path, docker }, project) =>
    path.startsWith('/services/app/labels') &&
    docker === undefined &&
    mentions(project, 'label_file') &&
    mentions(project, 'profiles'),
}
