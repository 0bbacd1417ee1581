services:
  quick:
    image: stack-shop:1
    env_file: quick.env
