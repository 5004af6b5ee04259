currency: EUR
password: ""
