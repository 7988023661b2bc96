# The demo's app. Its image holds only the muster binary, which plays a small web shop.
services:
  web:
    image: muster-demo-shop:1
    pull_policy: never
    command: [/muster, dev, shop]
    user: "65534"
    restart: always
    environment:
      CURRENCY: ${CURRENCY:-EUR}
    ports: ["127.0.0.1:8480:8080"]
    x-muster:
      project_variables: true
