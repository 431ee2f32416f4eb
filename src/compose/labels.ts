/** The labels by which docker compose finds what belongs to a project. */
export const LABEL = {
  project: 'com.docker.compose.project',
  service: 'com.docker.compose.service',
  hash: 'com.docker.compose.config-hash',
  number: 'com.docker.compose.container-number',
  volume: 'com.docker.compose.volume',
  network: 'com.docker.compose.network',
  directory: 'com.docker.compose.project.working_dir',
  files: 'com.docker.compose.project.config_files',
  environmentFile: 'com.docker.compose.project.environment_file',
  isOneOff: 'com.docker.compose.oneoff',
  hook: 'com.docker.compose.hook',
  slug: 'com.docker.compose.slug',
  image: 'com.docker.compose.image',
  imageMounts: 'com.docker.compose.image-volume-digest',
  /** Only Shoal sets this one. */
  injectedFiles: 'shoal.compose.files-hash',
  dependencies: 'com.docker.compose.depends_on',
  version: 'com.docker.compose.version',
  replaces: 'com.docker.compose.replace',
} as const

/** The version of docker compose whose labels, hashes and normal form are used. */
export const COMPOSE_VERSION = '2.26.1'
