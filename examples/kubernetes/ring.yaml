# Values for chord-plugin's own chart, which admit the sidecars of vault.yaml and openbao.yaml.
networkPolicy:
  meshFrom:
    - podSelector:
        matchLabels: {chord-plugin/client-of: chord}
