# A profile adds a service, and a deploy of named services leaves the others as they are.
write_compose "web: {$SERVER, environment: ['V=\${V:-1}']}, worker: {$SERVER, environment: ['V=\${V:-1}']}, debug: {$SERVER, profiles: [tools]}"

text first 'deploy && services'
text profile 'deploy --profile tools && services'
text variable 'COMPOSE_PROFILES=tools deploy --prune && services'
skip_without_flag deploy --no-start
text named 'V=2 deploy web && version_of web && version_of worker'
status unknown-service 'deploy missing'
