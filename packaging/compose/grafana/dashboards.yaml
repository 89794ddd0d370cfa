apiVersion: 1
providers:
  - name: Stator
    type: file
    options:
      path: /etc/stator
